// commit_archive: keeps the commits of a team beyond the lives of its peers.
#pragma once

#include <covey/core/error.hpp>
#include <covey/object/object.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

namespace covey {

/// One commit of a team, as bytes.
struct archived_commit {
    std::string index;                                  ///< its types and keys, and where each value is in `parts`
    std::vector<object<std::vector<std::byte>>> parts;  ///< its values, on any peers
};

/// Where `run_team` stores commits. `durable::run_team` has one for directories and S3. The team's leader calls one method at a time, and
/// `save` as control work. An exception ends the team, unless `save` reports a lost peer or object.
class commit_archive {
public:
    /// Every `period`-th commit is saved before it counts. Throws errc::bad_argument for zero.
    explicit commit_archive(unsigned period = 1) : m_period(period) {
        if (period == 0) throw error(errc::bad_argument, "a team cannot store every 0th commit; use 1 or more");
    }
    commit_archive(const commit_archive&) = delete;
    commit_archive& operator=(const commit_archive&) = delete;
    virtual ~commit_archive() = default;

    /// Returns the commit that was saved last, if any. Called at the start, and when a part of a later commit is lost.
    virtual task<std::optional<archived_commit>> load() = 0;
    /// Replaces the saved commit atomically.
    virtual task<void> save(archived_commit commit) = 0;
    /// Returns the constructor's argument.
    unsigned period() const noexcept { return m_period; }

private:
    unsigned m_period;
};

}  // namespace covey
