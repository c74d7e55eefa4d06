// The order in which a peer sends its calls of one name.
#pragma once

#include <covey/core/time.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <set>

namespace covey::detail {

/// Lets calls go to the link by their numbers. One that arrives early keeps its slot, so later calls could take all slots from the one that
/// they wait for. Its address is the target of the order_ticket that a call holds from before `remove` until it is in the link's buffer.
/// Thread-safe.
class send_order {
public:
    /// A call's position in the backlog: the calls that the actor has refused as overloaded, and those that wait behind them.
    enum class backlog : std::uint8_t { outside, first, behind };

    /// The call will make an attempt before any later call does.
    void add(std::uint64_t number);
    /// The same after an attempt that did not reach the actor. The waiting calls wake up to look for it again.
    void add_failed(std::uint64_t number);
    /// Puts the call in the backlog.
    void add_refused(std::uint64_t number);
    /// The call is making its attempt, or has ended.
    void remove(std::uint64_t number) noexcept;

    /// Returns how often `add_failed` was called.
    std::uint64_t failures() const;
    /// Waits until the earlier calls are in the link's buffer. Returns false as soon as `failures()` differs from `known_failures`, or the
    /// call enters the backlog. Without `joins_backlog` the call passes the backlog, so that the actor can refuse it at once.
    task<bool> wait(std::uint64_t number, std::uint64_t known_failures, bool joins_backlog);

    backlog position(std::uint64_t number) const;
    void note_answer() noexcept { m_has_answer.store(true, std::memory_order_relaxed); }
    /// For a call in the backlog: returns the first `now` that was passed after the actor's last answer.
    time_point stalled_since(time_point now);
    /// Returns true if a call before `number` cannot be sent because the link is full.
    bool is_blocked_before(std::uint64_t number) const;

private:
    /// Wakes the first call of each queue, after releasing the lock.
    void wake_first(std::unique_lock<std::mutex> lock) noexcept;

    mutable std::mutex m_mutex;
    std::set<std::uint64_t> m_unsent;
    std::set<std::uint64_t> m_backlog;  // its first call may be in m_unsent too
    std::map<std::uint64_t, std::shared_ptr<event>> m_waiters;
    std::uint64_t m_failures = 0;
    std::uint64_t m_last_started = 0;
    time_point m_stalled_since;
    std::atomic<bool> m_has_answer{true};
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/send_order.ipp>
#endif
