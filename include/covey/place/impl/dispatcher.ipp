// The part of pending_queue that runs on a free worker: it starts one call, and has the surplus pushed or announced.
#pragma once

#include <covey/place/detail/pending_queue.hpp>
#include <covey/task/local_queue.hpp>
#include <covey/util/assert.hpp>

#include <climits>

namespace covey::detail {

COVEY_INLINE bool pending_queue::needs_worker() const noexcept {
    if (m_fair.size() != 0) return true;
    return !m_is_closed && (m_stolen.size != 0 || !m_groups.empty() || m_awaits_free_worker || m_fair.awaits_turn());
}

COVEY_INLINE void pending_queue::unlock_and_wake(lock_type& lock) noexcept {
    const bool posts = !m_is_posted && needs_worker();
    m_was_woken = true;
    if (posts) {
        m_is_posted = true;
        m_serving.begin();
    }
    lock.unlock();
    if (posts) m_workers.post_last(handle());
}

COVEY_INLINE void pending_queue::wake() noexcept {
    lock_type lock(m_lock);
    unlock_and_wake(lock);
}

COVEY_INLINE void pending_queue::suspend_stealing(int change) noexcept {
    lock_type lock(m_lock);
    m_suspensions += change;
    COVEY_ASSERT(m_suspensions >= 0);
    unlock_and_wake(lock);
}

COVEY_INLINE void pending_queue::occupy(int change, std::uint32_t ticket) noexcept {
    lock_type lock(m_lock);
    m_admission.release(ticket);
    m_admission.occupy(change);
    if (change < 0) unlock_and_wake(lock);
}

COVEY_INLINE void pending_queue::await_free_worker() noexcept {
    lock_type lock(m_lock);
    m_awaits_free_worker = true;
    unlock_and_wake(lock);
}

COVEY_INLINE void pending_queue::await_turn(std::uint64_t job, time_point now) noexcept {
    lock_type lock(m_lock);
    if (m_fair.await_turn(job, now)) unlock_and_wake(lock);
}

COVEY_INLINE void pending_queue::end_turn() noexcept {
    lock_type lock(m_lock);
    if (m_admission.release(std::exchange(m_turn_ticket, 0))) unlock_and_wake(lock);
}

COVEY_INLINE std::size_t pending_queue::other_workers_without_call() const noexcept {
    return std::min<std::size_t>(m_workers.concurrency() - 1, m_admission.free_tickets());
}

COVEY_INLINE std::size_t pending_queue::other_idle_workers() const noexcept {
    const local_queue* const worker = this_thread_state().queue;
    return std::min<std::size_t>(other_workers_without_call(),
                                 worker != nullptr ? worker->hungry->load(std::memory_order_relaxed) : UINT_MAX);
}

COVEY_INLINE pending_call* pending_queue::pop_stolen() noexcept {
    constexpr unsigned max_looks = 8;  // calls further back are returned if these keep waiting for resources
    unsigned looks = 0;
    for (pending_call* call = m_stolen.oldest; call != nullptr && looks++ < max_looks; call = call->newer) {
        if (!try_acquire(m_ledger, *call)) continue;
        m_stolen.remove(*call);
        return call;
    }
    return nullptr;
}

COVEY_INLINE pending_call* pending_queue::pop(time_point now, notifications& events) noexcept {
    const auto pop_group = [&](priority min_rank, bool by_rank) {
        return m_groups.empty() ? nullptr : m_groups.pop(now, {min_rank, by_rank, m_arriving == 0 && m_suspensions == 0}, m_wake_at);
    };
    // Stolen calls go first. The others go by priority, groups and unconstrained calls in turn. Now and then each kind goes first regardless.
    constexpr unsigned cycle = 16;
    const unsigned step = m_started % cycle;
    pending_call* call = nullptr;
    if (step == cycle - 1 && (m_stolen.size == 0 || m_stolen.oldest->request->needs.empty())) call = pop_group(priority::low, false);
    if (call == nullptr && m_suspensions == 0) call = pop_stolen();
    if (call == nullptr && m_fair.size() == 0) call = pop_group(priority::low, true);
    if (call == nullptr && m_fair.size() != 0 && !m_groups.empty() && step != cycle / 2) {
        const priority top = m_fair.top_rank();
        if (step % 2 == 1) {
            call = pop_group(top, true);
        } else if (top != priority::high) {
            call = pop_group(top == priority::low ? priority::normal : priority::high, true);
        }
    }
    maintain_at(m_wake_at, now);
    if (call != nullptr) {
        if (call->runs_function) m_fair.on_start(call->context->job, now);
        return call;
    }

    if (m_fair.size() == 0) {
        if (m_arriving != 0 || m_suspensions != 0) return nullptr;
        events.free_worker = std::exchange(m_awaits_free_worker, false) || m_fair.awaits_turn();
        m_fair.forget_turns();
        return nullptr;
    }
    events.turn = m_fair.take_turn();
    if (events.turn != fair_queue::any_job && !m_is_closed && m_fair.backlog() >= static_cast<std::int64_t>(m_fair.size()) * unknown_call) {
        // Behind a long local call, what is stolen for that job would be returned.
        m_admission.release(m_turn_ticket);
        m_turn_ticket = m_admission.start(now);
        return nullptr;
    }
    return &m_fair.pop(now);
}

COVEY_INLINE void pending_queue::dispatch(work_item* self) { static_cast<pending_queue*>(self)->dispatch(); }

COVEY_INLINE void pending_queue::dispatch() {
    if (m_long_calls.load(std::memory_order_relaxed) != 0) {
        // Only a pool can tell whether other work is ready. On another scheduler, that work goes first once.
        m_has_yielded = this_thread_state().queue != nullptr ? should_yield_before_long_work() : !m_has_yielded;
        if (m_has_yielded) return m_workers.post_last(handle());
    }
    const time_point now = m_workers.now();
    notifications events;
    std::coroutine_handle<> started;
    local_workers here;
    call_list pushed;
    bool runs_again = false, goes_first = false, was_pushed = false;
    {
        lock_type lock(m_lock);
        m_dispatched_at = now;
        if (!m_is_closed && !m_admission.admit(now)) {
            maintain_at(m_admission.probe_time(), now);
        } else if (pending_call* const call = pop(now, events)) {
            set_outcome(*call, pending_call::state::started);
            call->peer = m_self;
            call->started_at = now;
            if (call->expected_ns >= ticket_call.count()) call->ticket = m_admission.start(now);
            started = call->waiter;
            ++m_started;
            here.next_free = duration(call->expected_ns);
            was_pushed = call->push.has_value();
            // A wide when_all would otherwise queue all of its short calls before any runs, and they would fall out of the cache.
            constexpr std::size_t deep_queue = 4096, max_streak = 256;
            if (m_fair.size() > deep_queue && call->runs_function && m_started % max_streak != 0) {
                // Not `expected_ns`: thousands of calls may have been queued before the first sample, or just after a slow one.
                const duration expected = typical(call->function);
                goes_first = expected != duration::zero() && expected < long_call;
            }
            events.needs_resources = call->resources != nullptr;
            events.running_low =
                call->from == pending_call::origin::stolen && m_fair.size() == 0 &&
                2 * static_cast<double>(m_stolen.size) + 0.75 <= std::min<double>(recent_completions(now), steal_request::max_batch);
        }
        if (started && may_push()) here.free = other_idle_workers();
        if (may_push() && (m_fair.size() > here.free || !m_groups.empty())) {
            m_was_woken = false;
            lock.unlock();
            pushed = m_listener.on_surplus(here);
            lock.lock();
            runs_again = m_was_woken;
        }
        events.backlog = !runs_again && m_fair.backlog() >= min_backlog && m_awaits_backlog.load(std::memory_order_relaxed) &&
                         m_fair.size() > other_workers_without_call() && m_awaits_backlog.exchange(false, std::memory_order_relaxed);
        // For the next free worker.
        runs_again = m_is_posted = (runs_again || started || events.turn != fair_queue::any_job) && needs_worker();
    }
    if (events.turn != fair_queue::any_job) m_listener.on_turn(events.turn);
    if (events.free_worker) m_listener.on_free_worker();
    if (events.running_low) m_listener.on_running_low(events.needs_resources);
    if (events.backlog) m_listener.on_backlog();
    if (events.running_low || events.backlog || events.turn != fair_queue::any_job) run_control_work_first();
    if (runs_again && goes_first) {
        m_workers.post(handle());
    } else if (runs_again) {
        m_workers.post_last(handle());
    } else {
        m_serving.end();  // the last use of this object
    }
    send_all(pushed);
    // The calls, or the confirmation, leave before a function holds this worker.
    if (pushed.size != 0 || was_pushed) run_control_work_first();
    if (started) this_thread_state().leave_to_loop(started);
}

}  // namespace covey::detail
