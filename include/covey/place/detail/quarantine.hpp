// Gives a call that may crash its process a worker of its own.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/service.hpp>
#include <covey/place/detail/pending_queue.hpp>
#include <covey/task/semaphore.hpp>

#include <atomic>
#include <optional>

namespace covey::detail {

/// A hold keeps a worker from stealing. It does not affect actors, or calls that name the worker as their target. Thread-safe.
///
/// Suspended calls neither delay a hold nor keep one, because they may be waiting for the call that needs it.
class quarantine {
public:
    quarantine(call_service& calls, pending_queue& queue) : m_calls(calls), m_queue(queue) {}

    /// At the caller; see call_scheduler::hold_worker.
    task<std::optional<held_place>> acquire(resource_request request, peer_id crashed, time_point deadline);
    /// At the worker. Yields once when the hold is granted, and keeps it until the stream is dropped or the holder's call stays suspended.
    stream<std::uint64_t> grant(peer_id holder);
    /// This process has crashed: it steals nothing and grants no hold from now on.
    void close() noexcept {
        m_is_closed = true;
        m_queue.suspend_stealing(1);
    }

private:
    static constexpr duration poll_interval = std::chrono::milliseconds(10);
    static constexpr duration idle_time = std::chrono::seconds(1);  // without a thread, a call counts as suspended
    static constexpr duration max_drain_time = std::chrono::minutes(10);
    static constexpr duration replacement_preference = std::chrono::seconds(5);
    static constexpr int max_failures = 64;

    /// Returns no peer if none is suitable yet.
    peer_id choose(const resource_request& request, peer_id crashed) const;
    /// Returns true if a thread runs a stolen call or, with a `holder`, any call of that peer.
    bool is_computing(peer_id holder = {}) const;

    call_service& m_calls;
    pending_queue& m_queue;
    semaphore m_requests{8};  // each takes a slot of a link while it waits
    semaphore m_hold{1};
    std::atomic<bool> m_is_closed{false};
};

}  // namespace covey::detail
