#pragma once

#include <covey/place/detail/pending_queue.hpp>
#include <covey/task/local_queue.hpp>
#include <covey/util/assert.hpp>

#include <cmath>

namespace covey::detail {

COVEY_INLINE pending_queue::pending_queue(scheduler& workers, peer_id self, serving_count& serving, resource_ledger& ledger,
                                          queue_listener& listener)
    : work_item(&dispatch),
      m_workers(workers),
      m_self(self),
      m_serving(serving),
      m_ledger(ledger),
      m_listener(listener),
      m_typical_ns(function_table::instance().size()),
      m_groups(self, ledger, workers.concurrency()),
      m_admission(workers.concurrency()) {}

// ---- run times

COVEY_INLINE duration pending_queue::typical(const function_entry& entry) const noexcept {
    const std::uint32_t index = entry.index.load(std::memory_order_relaxed);
    return duration(index < m_typical_ns.size() ? m_typical_ns[index].load(std::memory_order_relaxed) : 0);
}

COVEY_INLINE void pending_queue::learn(const function_entry& entry, duration took) noexcept {
    const std::uint32_t index = entry.index.load(std::memory_order_relaxed);
    if (index >= m_typical_ns.size()) return;
    const std::int64_t sample = std::clamp<std::int64_t>(took.count(), 1, UINT32_MAX);
    const std::int64_t before = m_typical_ns[index].load(std::memory_order_relaxed);
    // Of two concurrent samples one may be lost, which does no harm.
    m_typical_ns[index].store(static_cast<std::uint32_t>(before == 0 ? sample : before + (sample - before) / 8), std::memory_order_relaxed);
}

COVEY_INLINE double pending_queue::recent_completions(time_point now) const noexcept {
    if (m_completions == 0 || now <= m_completed_at) return m_completions;
    return m_completions * std::exp(-static_cast<double>((now - m_completed_at).count()) / static_cast<double>(m_prefetch_time.count()));
}

COVEY_INLINE steal_request pending_queue::capacity() const noexcept {
    const time_point now = m_workers.now();
    const std::lock_guard lock(m_lock);
    if (m_suspensions != 0) return {.ready = 0, .prefetch = 0};
    const std::size_t here = m_stolen.size + m_arriving;
    const auto ahead = static_cast<std::size_t>(std::min<double>(recent_completions(now) + 0.25, steal_request::max_batch));
    const std::size_t ready = m_admission.free_tickets() - std::min(m_admission.free_tickets(), here);
    return {.ready = static_cast<std::uint32_t>(ready), .prefetch = static_cast<std::uint32_t>(ahead - std::min(ahead, here))};
}

COVEY_INLINE void pending_queue::set_round_trip(duration round_trip) noexcept {
    const std::lock_guard lock(m_lock);
    m_prefetch_time = prefetch_horizon(round_trip);
}

// ---- entering and leaving

COVEY_INLINE bool pending_queue::submit(pending_call& call) {
    const duration expected = call.runs_function ? typical(call.function) : duration::zero();
    call.expected_ns = static_cast<std::uint32_t>((expected != duration::zero() ? expected : unknown_call).count());
    const time_point now = call.queued_at = m_workers.now();

    lock_type lock(m_lock);
    COVEY_ASSERT(call.outcome != pending_call::state::queued && (!call.is_expected || m_arriving != 0));
    if (call.outcome == pending_call::state::stopped) return false;
    if (m_is_closed && (call.group != nullptr || call.from != pending_call::origin::local)) {
        call.outcome = pending_call::state::direct;
        return false;
    }
    if (call.from == pending_call::origin::stolen) {
        if (std::exchange(call.is_expected, false)) --m_arriving;
        m_stolen.push(call);
        m_admission.release(std::exchange(m_turn_ticket, 0));
        maintain_at(now + return_after(), now);
    } else if (call.group != nullptr) {
        if (m_groups.push(call) && !call.group->is_invitation) m_listener.on_new_group(*call.group);
    } else {
        if (m_fair.size() == 0 || call.was_returned) {
            m_announce_interval = min_announce;
            m_announce_at = m_fair.size() == 0 ? now + min_announce : std::min(m_announce_at, now + min_announce);
            maintain_at(m_announce_at, now);
        }
        if (m_fair.push(call)) await_backlog();  // other peers may have heard only of another job
    }
    call.outcome = pending_call::state::queued;
    if (call.expected_ns >= long_call.count()) m_long_calls.fetch_add(1, std::memory_order_relaxed);
    if (call.expected_ns >= min_steal_time.count()) ++m_worth_stealing;
    m_admission.release(call.context->ancestry.ticket());  // the parent's worker is free for its children
    unlock_and_wake(lock);
    return true;
}

COVEY_INLINE void pending_queue::remove(pending_call& call) noexcept {
    if (call.from == pending_call::origin::stolen) {
        m_stolen.remove(call);
    } else if (call.group != nullptr) {
        m_groups.remove(call);
    } else {
        m_fair.remove(call);
    }
}

COVEY_INLINE void pending_queue::set_outcome(pending_call& call, pending_call::state outcome) noexcept {
    COVEY_ASSERT(call.outcome == pending_call::state::queued && outcome != call.outcome);  // a call leaves the queue once
    if (call.expected_ns >= long_call.count()) m_long_calls.fetch_sub(1, std::memory_order_relaxed);
    if (call.expected_ns >= min_steal_time.count()) --m_worth_stealing;
    call.outcome = outcome;
}

COVEY_INLINE void pending_queue::resume_all(const call_list& calls) const noexcept {
    scheduler& control = m_workers.control();
    calls.for_each([&control](pending_call& call) { control.post(call.waiter); });
}

COVEY_INLINE void pending_queue::cancel(pending_call& call) noexcept {
    {
        const std::lock_guard lock(m_lock);
        if (call.outcome == pending_call::state::created) call.outcome = pending_call::state::stopped;
        if (call.outcome != pending_call::state::queued) return;
        remove(call);
        set_outcome(call, pending_call::state::stopped);
    }
    m_workers.control().post(call.waiter);
}

COVEY_INLINE void pending_queue::expect(pending_call& call) noexcept {
    const std::lock_guard lock(m_lock);
    call.is_expected = true;
    ++m_arriving;
}

COVEY_INLINE void pending_queue::finish(pending_call& call) noexcept {
    call.resources.reset();
    const bool has_run = call.outcome == pending_call::state::started && call.runs_function;
    const time_point now = m_workers.now();
    if (has_run) learn(call.function, now - call.started_at);

    lock_type lock(m_lock);
    if (has_run) m_fair.on_end(now);
    // A call is worth prefetching only if the next one would start well before it is returned.
    if (has_run && call.from == pending_call::origin::stolen && now - call.started_at < 2 * m_prefetch_time) {
        m_completions = recent_completions(now) + 1;
        m_completed_at = now;
    }
    COVEY_ASSERT(!call.is_expected || m_arriving != 0);
    if (call.is_expected) --m_arriving;
    if (m_admission.release(call.ticket) || call.is_expected) unlock_and_wake(lock);
}

COVEY_INLINE void pending_queue::count_fetch(int change) noexcept {
    const time_point now = m_workers.now();
    const std::lock_guard lock(m_lock);
    m_admission.count_fetch(change, now);
}

COVEY_INLINE pending_queue::steal_result pending_queue::steal(peer_id thief, const steal_request& request) noexcept {
    const time_point now = m_workers.now();
    call_list taken;
    steal_result result;
    {
        const std::lock_guard lock(m_lock);
        if (request.group == 0) {
            const bool is_stalled = now - m_dispatched_at >= min_announce;  // then even tiny calls are better off elsewhere
            if (is_stalled || m_worth_stealing != 0) m_fair.steal(request, is_stalled ? duration::zero() : min_steal_time, taken);
            result.has_more = m_fair.size() != 0;
        } else if (const std::shared_ptr<call_group> group = m_groups.find(request.group); group != nullptr && !group->is_invitation) {
            const std::size_t total = request.share_of(group->calls.size);
            group->calls.for_each(
                [&](pending_call& call) {
                    if (group->open_to(thief, call) > now || (!call.may_prefetch && taken.size >= request.ready)) return;
                    m_groups.remove(call);
                    taken.push(call);
                },
                total);
            result.has_more = group->calls.size != 0;
        }
        taken.for_each([&](pending_call& call) {
            set_outcome(call, pending_call::state::assigned);
            call.peer = thief;
        });
    }
    result.calls = taken.size;
    if (taken.oldest != nullptr) result.job = taken.oldest->context->job;
    // At once, so that the calls arrive before the reply to the steal request.
    taken.for_each([](pending_call& call) { resume_work(call.waiter); });
    return result;
}

COVEY_INLINE void pending_queue::resolve(std::uint64_t group, pending_call::state outcome,
                                         function_ref<bool(const pending_call&)> which) noexcept {
    call_list resolved;
    {
        const std::lock_guard lock(m_lock);
        const std::shared_ptr<call_group> found = m_groups.find(group);
        if (found == nullptr) return;
        found->calls.for_each([&](pending_call& call) {
            if (!which(call)) return;
            m_groups.remove(call);
            set_outcome(call, outcome);
            resolved.push(call);
        });
    }
    resume_all(resolved);
}

COVEY_INLINE void pending_queue::close() noexcept {
    call_list resolved;
    lock_type lock(m_lock);
    m_is_closed = true;
    while (!m_groups.empty() || m_stolen.size != 0) {
        pending_call& call = m_stolen.size != 0 ? *m_stolen.oldest : *m_groups.all().front()->calls.oldest;
        remove(call);
        set_outcome(call, pending_call::state::direct);
        resolved.push(call);
    }
    unlock_and_wake(lock);
    resume_all(resolved);
}

// ---- timers

COVEY_INLINE void pending_queue::maintain_at(time_point when, time_point now) noexcept {
    if (when >= m_maintain_at) return;
    m_maintain_at = when;
    m_listener.schedule_maintenance(std::max(when - now, duration::zero()));
}

COVEY_INLINE void pending_queue::maintain() noexcept {
    const time_point now = m_workers.now();
    call_list returned;
    lock_type lock(m_lock);
    m_maintain_at = never;
    while (m_stolen.oldest != nullptr && m_stolen.oldest->queued_at + return_after() <= now) {
        pending_call& call = *m_stolen.oldest;
        m_stolen.remove(call);
        set_outcome(call, pending_call::state::returned);
        returned.push(call);
    }
    if (m_fair.size() == 0) m_announce_at = never;
    const bool announces = m_announce_at <= now;
    if (announces) {
        m_announce_interval = std::min(2 * m_announce_interval, max_announce);
        m_announce_at = now + m_announce_interval;
    }
    const bool wakes = m_admission.probe(now) || m_wake_at <= now;
    if (wakes) m_wake_at = never;
    const time_point next_return = m_stolen.oldest != nullptr ? m_stolen.oldest->queued_at + return_after() : never;
    maintain_at(std::min({next_return, m_announce_at, m_wake_at, m_admission.probe_time()}), now);
    lock.unlock();

    resume_all(returned);
    if (wakes) wake();
    if (announces) m_listener.on_unclaimed();
}

// ---- the dispatcher

COVEY_INLINE bool pending_queue::needs_worker() const noexcept {
    if (m_fair.size() != 0) return true;
    return !m_is_closed && (m_stolen.size != 0 || !m_groups.empty() || m_awaits_free_worker || m_fair.awaits_turn());
}

COVEY_INLINE void pending_queue::unlock_and_wake(lock_type& lock) noexcept {
    const bool posts = !m_is_posted && needs_worker();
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
    if (m_long_calls.load(std::memory_order_relaxed) != 0 && should_yield_before_long_work()) return m_workers.post_last(handle());
    const time_point now = m_workers.now();
    notifications events;
    std::coroutine_handle<> started;
    bool runs_again = false, goes_first = false;
    {
        const std::lock_guard lock(m_lock);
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
            // A wide when_all would otherwise queue all of its short calls before any runs, and they would fall out of the cache.
            constexpr std::size_t deep_queue = 4096, max_streak = 256;
            goes_first = m_fair.size() > deep_queue && call->expected_ns < long_call.count() && m_started % max_streak != 0;
            events.needs_resources = call->resources != nullptr;
            events.running_low =
                call->from == pending_call::origin::stolen && m_fair.size() == 0 &&
                2 * static_cast<double>(m_stolen.size) + 0.75 <= std::min<double>(recent_completions(now), steal_request::max_batch);
        }
        events.backlog = m_fair.backlog() >= min_backlog && m_awaits_backlog.load(std::memory_order_relaxed) &&
                         m_awaits_backlog.exchange(false, std::memory_order_relaxed);
        // For the next free worker.
        runs_again = m_is_posted = (started || events.turn != fair_queue::any_job) && needs_worker();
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
    if (started) this_thread_state().leave_to_loop(started);
}

}  // namespace covey::detail
