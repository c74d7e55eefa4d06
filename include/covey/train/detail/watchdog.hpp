// Finds out which rank the others are waiting for.
#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::train::detail {

struct rank_status {
    std::string peer;             ///< its process and host
    std::string operation;        ///< the one that it waits in; empty while it runs the user's code
    std::uint64_t completed = 0;  ///< operations so far
    bool is_in_io = false;        ///< it reads or writes a checkpoint
};

/// Names the ranks that hold up the others. An empty status is a rank that did not answer. No I/O.
std::string explain_stall(std::span<const std::optional<rank_status>> ranks, std::span<const peer_id> members);

/// What one rank is doing. Thread-safe.
class activity {
public:
    /// Awaits an operation that depends on other ranks.
    task<void> track(task<void> operation, std::string name);
    /// From now on this rank waits for the others to return, which may take any time.
    void finish();
    rank_status status() const;
    /// Returns the number of completed operations, if one is in flight.
    std::optional<std::uint64_t> waiting_after() const;
    std::atomic<bool>& is_in_io() noexcept { return m_is_in_io; }

private:
    mutable std::mutex m_mutex;
    std::string m_operation;
    std::uint64_t m_in_flight = 0, m_completed = 0;
    bool m_has_returned = false;
    std::atomic<bool> m_is_in_io{false};
};

/// Makes this peer answer the other ranks about `mine`. `token` is the same on all ranks and unique to this start of the team.
void publish_activity(const task_context& here, std::uint64_t token, const std::shared_ptr<activity>& mine);
/// Throws train::stalled when this rank has waited for `timeout`. Never returns.
task<void> run_watchdog(std::shared_ptr<activity> mine, std::uint64_t token, std::vector<peer_id> members, duration timeout);

}  // namespace covey::train::detail
