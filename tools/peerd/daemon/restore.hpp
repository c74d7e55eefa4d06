// What `peerd up --recover` does to a backup before the daemon opens it.
#pragma once

#include <string>

namespace peerd {

/// Suspends the backup's jobs, which may have ended since, and says what else may be out of date. Does nothing for another state
/// directory. Throws std::runtime_error.
void prepare_restore(const std::string& directory, bool has_credentials);

}  // namespace peerd
