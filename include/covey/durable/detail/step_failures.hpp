// The failures of steps that a workflow has caught. No I/O.
#pragma once

#include <covey/durable/detail/table.hpp>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

namespace covey::durable::detail {

/// A failure that ends the workflow is not recorded, so a restart tries the step again. Once another step begins, the workflow has acted
/// on the failure, and every later run must see it too. Not thread-safe.
class step_failures {
public:
    /// With `retries`, recorded failures are erased instead of replayed.
    explicit step_failures(bool retries) noexcept : m_retries(retries) {}

    /// Called for each use of a name. Returns the message if an earlier run has recorded that this use failed.
    std::optional<std::string> replay(table& contents, const std::string& name);
    void add(const std::string& name, std::string message);
    /// Puts the pending failures into the table, and returns whether there were any.
    bool record(table& contents);
    /// Erases the last recorded failure of a name, which has turned out not to be caught.
    void retract(table& contents, const std::string& name);

private:
    struct history {
        std::uint64_t count = 0;  // in this run
        std::string message;      // of the last
    };

    bool m_retries;
    std::map<std::string, history> m_failed;
    std::set<std::string> m_pending;  // names whose last use has failed, which is not recorded yet
};

}  // namespace covey::durable::detail
