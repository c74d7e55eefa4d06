// Finds calls that wait for resources which can never become free.
#pragma once

#include <covey/call/detail/resource_request.hpp>
#include <covey/call/service.hpp>

#include <atomic>
#include <set>
#include <vector>

namespace covey::detail {

class pending_queue;

/// One peer's part of the wait-for graph. Ids are those of call_ancestry::holder.
struct resource_waits {
    struct holder {
        std::uint64_t id = 0;
        std::uint64_t parent = 0;  ///< the enclosing holder, which cannot end before this one
        quantities held;
    };
    struct waiter {
        std::uint64_t parent = 0;
        resource_request request;
    };

    peer_id peer;
    std::vector<holder> holders;
    std::vector<waiter> waiters;
};

/// Returns the waiters that can never start. It assumes that every holder ends unless a waiter is nested in it, so a
/// missing report hides a deadlock but never invents one. Cores do not count, because a waiting holder lends them.
std::vector<resource_waits::waiter> find_deadlocked(const std::vector<resource_waits>& reports, const std::vector<member>& members);

/// While nested calls wait for resources on this peer, collects reports about once a second. Reports are not taken at the same instant,
/// so a call fails with errc::deadlock_suspected only when two rounds in a row agree. Thread-safe.
class deadlock_detector {
public:
    deadlock_detector(call_service& calls, pending_queue& queue);

    /// A nested call waits for resources.
    void watch() noexcept { m_timer.schedule(period); }
    resource_waits report() const;

private:
    static constexpr duration period = std::chrono::seconds(1);
    static constexpr std::size_t max_waiters = 4096;  // in a report

    task<void> run();
    task<void> check_until_quiet();
    void fail(const resource_waits::waiter& stuck);

    call_service& m_calls;
    pending_queue& m_queue;
    std::atomic<bool> m_is_running{false};
    maintenance_timer& m_timer;
};

}  // namespace covey::detail
