// Carries out one reconciliation against the API server.
#pragma once

#include <operator/plan.hpp>

namespace covey_operator {

/// Writes a line with the time to standard error.
void log_line(const std::string& message);

/// Plans, performs the actions and writes the status. Returns false if it has to be repeated. `may_write` is asked before each write.
bool execute(client& api, const observed& seen, const std::function<bool()>& may_write);

}  // namespace covey_operator
