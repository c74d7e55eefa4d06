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
    return duration(index < m_typical_ns.size() ? m_typical_ns[index].load(std::memory_order_relaxed) & ~was_outlier : 0);
}

COVEY_INLINE void pending_queue::learn(const function_entry& entry, duration took) noexcept {
    const std::uint32_t index = entry.index.load(std::memory_order_relaxed);
    if (index >= m_typical_ns.size()) return;
    const std::int64_t sample = std::clamp<std::int64_t>(took.count(), 2, UINT32_MAX);
    // Of two concurrent samples one may be lost, which does no harm.
    const std::uint32_t stored = m_typical_ns[index].load(std::memory_order_relaxed);
    const std::int64_t before = stored & ~was_outlier;
    // One call that loses its CPU must not make thousands of short ones count as long.
    const bool is_ignored = before != 0 && before < long_call.count() && sample > 64 * before && (stored & was_outlier) == 0;
    const std::int64_t mean = before == 0 ? sample : before + (sample - before) / 8;
    m_typical_ns[index].store(is_ignored ? stored | was_outlier : static_cast<std::uint32_t>(mean) & ~was_outlier,
                              std::memory_order_relaxed);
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
    if (may_run_here(call) && call.expected_ns < min_push_time.count()) call.may_push = false;
    if (expected == duration::zero()) call.may_go_ahead = false;

    lock_type lock(m_lock);
    COVEY_ASSERT(call.outcome != pending_call::state::queued && (!call.is_expected || m_arriving != 0));
    if (call.outcome == pending_call::state::stopped) return false;
    if (m_is_closed && (call.group != nullptr || call.from != pending_call::origin::local)) {
        call.outcome = pending_call::state::direct;
        return false;
    }
    if (call.from == pending_call::origin::stolen) {
        if (call.push && (m_fair.size() != 0 || m_fair.awaits_turn() || m_suspensions != 0)) {
            call.outcome = pending_call::state::returned;
            return false;
        }
        if (std::exchange(call.is_expected, false)) --m_arriving;
        m_admission.release(std::exchange(m_turn_ticket, 0));
        call.return_at =
            now + (call.push && call.push->kind != wire::push_kind::ahead && !can_start_soon(call) ? push_grace : return_after());
        m_stolen.push(call);
        maintain_at(call.return_at, now);
    } else if (call.group != nullptr) {
        if (m_groups.push(call) && !call.group->is_invitation) m_listener.on_new_group(*call.group);
    } else {
        if (m_fair.size() == 0 || call.was_returned) {
            m_announce_interval = min_announce;
            const time_point due = std::max(now + min_announce, m_quiet_until);
            m_announce_at = m_fair.size() == 0 ? due : std::min(m_announce_at, due);
            maintain_at(m_announce_at, now);
        }
        if (m_fair.push(call)) await_backlog();  // other peers may have heard only of another job
    }
    call.outcome = pending_call::state::queued;
    if (call.from == pending_call::origin::local && m_own_calls++ == 0) m_burst.store(burst() + 1, std::memory_order_relaxed);
    if (call.may_push) m_pushable.fetch_add(1, std::memory_order_relaxed);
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
    if (call.from == pending_call::origin::local) --m_own_calls;
    if (call.may_push) m_pushable.fetch_sub(1, std::memory_order_relaxed);
    call.outcome = outcome;
}

COVEY_INLINE bool pending_queue::can_start_soon(const pending_call& pushed) const noexcept {
    if (on_standby_thread() || m_admission.free_tickets() <= m_stolen.size) return false;
    try {
        return pushed.request->needs.empty() || pushed.request->needs.times_in(m_ledger.free()) > m_stolen.size;
    } catch (const std::bad_alloc&) {
        return false;
    }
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
    if (call.outcome == pending_call::state::assigned) {
        // Nothing else tells this peer how long a function takes that it does not run.
        const bool has_run_at_once = call.push && call.push->kind != wire::push_kind::ahead && !call.push->was_declined;
        if (has_run_at_once && call.runs_function && !may_run_here(call)) learn(call.function, m_workers.now() - call.started_at);
        if (may_push()) wake();
        return;
    }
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

COVEY_INLINE void pending_queue::take_from_group(peer_id to, const steal_request& request, std::size_t count,
                                                 function_ref<bool(const pending_call&)> which, call_list& out) noexcept {
    const std::shared_ptr<call_group> group = m_groups.find(request.group);
    if (group == nullptr || group->is_invitation) return;
    const time_point now = m_workers.now();
    group->calls.for_each(
        [&](pending_call& call) {
            if (group->open_to(to, call) > now || !which(call) || (!call.may_prefetch && out.size >= request.ready)) return;
            m_groups.remove(call);
            out.push(call);
        },
        count);
}

COVEY_INLINE pending_queue::steal_result pending_queue::steal(peer_id thief, const steal_request& request, call_list& taken) noexcept {
    const time_point now = m_workers.now();
    steal_result result;
    {
        const std::lock_guard lock(m_lock);
        if (request.group == 0) {
            const bool is_stalled = now - m_dispatched_at >= min_announce;  // then even tiny calls are better off elsewhere
            const auto is_worth_it = [is_stalled](const pending_call& call) {
                return is_stalled || call.expected_ns >= min_steal_time.count();
            };
            if (is_stalled || m_worth_stealing != 0)
                m_fair.take(request, request.share_of(m_fair.size_of(request.job)), is_worth_it, taken);
            result.has_more = m_fair.size() != 0;
        } else if (const std::shared_ptr<call_group> group = m_groups.find(request.group); group != nullptr && !group->is_invitation) {
            take_from_group(thief, request, request.share_of(group->calls.size), [](const pending_call&) { return true; }, taken);
            result.has_more = group->calls.size != 0;
        }
        taken.for_each([&](pending_call& call) {
            set_outcome(call, pending_call::state::assigned);
            call.peer = thief;
        });
    }
    result.calls = taken.size;
    if (taken.oldest != nullptr) result.job = taken.oldest->context->job;
    return result;
}

COVEY_INLINE std::size_t pending_queue::assign(peer_id to, const steal_request& request, duration brief_time, call_list& out) noexcept {
    const time_point now = m_workers.now();
    call_list taken;
    const auto may_push = [&](const pending_call& call) { return call.may_push && (call.may_go_ahead || taken.size < request.ready); };
    const std::size_t count = std::min<std::size_t>(request.ready + request.prefetch, std::max(request.ready, steal_request::max_batch));
    const std::lock_guard lock(m_lock);
    if (m_is_closed) return 0;
    if (request.group == 0) {
        m_fair.take(request, count, may_push, taken);
    } else {
        take_from_group(to, request, count, may_push, taken);
    }
    std::size_t position = 0;
    taken.for_each([&](pending_call& call) {
        set_outcome(call, pending_call::state::assigned);
        call.peer = to;
        call.started_at = now;
        const auto kind = call.expected_ns < brief_time.count() ? wire::push_kind::brief : wire::push_kind::prompt;
        call.push = push_state{position++ < request.ready ? kind : wire::push_kind::ahead};
        out.push(call);
    });
    return position;
}

COVEY_INLINE void pending_queue::send_all(const call_list& calls) noexcept {
    calls.for_each([](pending_call& call) { resume_work(call.waiter); });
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
    time_point next_return = never;
    bool is_busy = false;  // the calls that were pushed to follow a returned one would wait in vain
    m_stolen.for_each([&](pending_call& call) {
        if (call.return_at > now && !(is_busy && call.push)) {
            next_return = std::min(next_return, call.return_at);
            return;
        }
        is_busy = is_busy || call.push;
        m_stolen.remove(call);
        set_outcome(call, pending_call::state::returned);
        returned.push(call);
    });
    if (m_fair.size() == 0) m_announce_at = never;
    const bool announces = m_announce_at <= now;
    if (announces) {
        m_announce_interval = std::min(2 * m_announce_interval, max_announce);
        m_announce_at = now + m_announce_interval;
    }
    // A timer every 2 ms would interrupt short steps, whose calls leave the queue by themselves.
    constexpr std::uint64_t many_bursts = 4;
    const bool has_short_steps = burst() - std::exchange(m_maintained_burst, burst()) >= many_bursts;
    m_quiet_until = has_short_steps && !announces ? now + 4 * min_announce : time_point{};
    if (m_announce_at != never) m_announce_at = std::max(m_announce_at, m_quiet_until);
    const bool wakes = m_admission.probe(now) || m_wake_at <= now;
    if (wakes) m_wake_at = never;
    maintain_at(std::min({next_return, m_announce_at, m_wake_at, m_admission.probe_time()}), now);
    lock.unlock();

    resume_all(returned);
    if (wakes) wake();
    if (announces) m_listener.on_unclaimed();
}

}  // namespace covey::detail
