// Decides whether a waiting operation polls, yields or sleeps.
#pragma once

#include <covey/group/detail/transport.hpp>
#include <covey/sched/detail/processor.hpp>
#include <covey/sched/detail/spin_budget.hpp>
#include <covey/task/local_queue.hpp>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <thread>
#include <utility>

namespace covey::detail::group_ops {

/// How an operation waits for shared memory. It polls briefly, then offers its worker to other coroutines or its core to other threads,
/// and then sleeps. It does not poll on a CPU that another rank needs, nor use up a CPU limit that the host's ranks exceed.
class spin_wait {
public:
    enum class next : std::uint8_t { poll, reschedule, sleep };

    explicit spin_wait(transport& links) noexcept : m_links(links) {}

    void reset() noexcept { m_polls = 0; }

    /// `has_reader`: the waiting operation is registered with the mailbox.
    next step(bool has_reader) noexcept {
        if (m_polls == 0) {
            m_shares_cpu = m_links.rings() != nullptr && m_links.rings()->shares_cpu();
            if (m_shares_cpu) m_polls = polls_per_check - 1;
        }
        if (++m_polls % polls_per_check != 0) {
            pause();
            return next::poll;
        }
        const clock::time_point now = clock::now();
        if (m_polls == polls_per_check) m_since = now;
        const bool is_over_budget = m_links.rings() != nullptr && exceeds_cpu_limit(m_links.rings()->members()) && charge(now);
        if (now - m_since > (is_over_budget ? poll_time : max_time)) return next::sleep;
        if (worker_has_work() || others_are_awake(has_reader)) return next::reschedule;
        if (!m_shares_cpu && now - m_since < poll_time) return next::poll;
        m_polls += polls_per_check - 1;
        if (const unsigned left = m_links.waits_without_yield.load(std::memory_order_relaxed); left != 0) {
            if (!m_shares_cpu && now - m_since < poll_time_without_yield) return next::poll;
            m_links.waits_without_yield.store(left - 1, std::memory_order_relaxed);
            return next::sleep;
        }
        std::this_thread::yield();
        // A thread that computes keeps the core for a whole time slice, whereas a sleeper would have been woken in time.
        if (clock::now() - now > long_yield) m_links.waits_without_yield.store(waits_after_long_yield, std::memory_order_relaxed);
        return next::poll;
    }

    /// Returns true about every two milliseconds, because operations in shared memory may never have to suspend.
    bool has_held_worker() noexcept {
        if (m_links.rings() == nullptr) return false;
        const unsigned passes = m_links.passes.load(std::memory_order_relaxed) + 1;  // a lost update does no harm
        m_links.passes.store(passes, std::memory_order_relaxed);
        if (passes % passes_per_check != 0) return false;
        if (clock::now() - m_links.last_suspension.load(std::memory_order_relaxed) < max_hold) return false;
        note_suspension();
        return true;
    }
    void note_suspension() noexcept {
        if (m_links.rings() != nullptr) m_links.last_suspension.store(clock::now(), std::memory_order_relaxed);
    }
    static bool worker_has_work() noexcept {
        const local_queue* const queue = this_thread_state().queue;
        return queue != nullptr && !queue->deque.empty();
    }

private:
    using clock = std::chrono::steady_clock;
    static constexpr unsigned polls_per_check = 8, passes_per_check = 16, waits_after_long_yield = 100;
    static constexpr std::chrono::microseconds poll_time{2}, poll_time_without_yield{20}, max_time{100}, long_yield{1000}, max_hold{2000};

    /// Returns true if the thread's budget was spent when this wait began.
    bool charge(clock::time_point now) noexcept {
        spin_budget& budget = spin_budget::of_thread();
        if (m_polls == polls_per_check) {
            m_is_over_budget = budget.is_spent(now);
            m_charged_until = now + spin_budget::free_time;
        }
        if (now > m_charged_until) budget.charge(now - std::exchange(m_charged_until, now), now);
        return m_is_over_budget;
    }
    /// Returns true if another operation of the group is ready to run, for which the other rank may be waiting.
    bool others_are_awake(bool has_reader) const noexcept {
        return m_links.box().readers() > m_links.box().sleepers() + (has_reader ? 1 : 0);
    }

    transport& m_links;
    unsigned m_polls = 0;
    bool m_shares_cpu = false, m_is_over_budget = false;
    clock::time_point m_since, m_charged_until;
};

}  // namespace covey::detail::group_ops
