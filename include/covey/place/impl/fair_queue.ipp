#pragma once

#include <covey/place/detail/fair_queue.hpp>
#include <covey/util/assert.hpp>

#include <bit>

namespace covey::detail {

inline void clear_bit(job_shares::places& set, job_shares::place slot) noexcept {
    set &= static_cast<job_shares::places>(~job_shares::bit(slot));
}

COVEY_INLINE bool fair_queue::push(pending_call& call) noexcept {
    call.job_slot = enter(call.context->job, call.queued_at);
    list_of(call).push(call, call.was_returned);
    ++m_size;
    m_expected_ns += call.expected_ns;
    m_with_calls |= job_shares::bit(call.job_slot);
    return m_jobs[call.job_slot].size++ == 0 && m_shares.has_several();
}

COVEY_INLINE void fair_queue::remove(pending_call& call) noexcept {
    COVEY_ASSERT(list_of(call).size != 0 && m_expected_ns >= call.expected_ns);
    list_of(call).remove(call);
    --m_size;
    m_expected_ns -= call.expected_ns;
    if (--m_jobs[call.job_slot].size == 0) clear_bit(m_with_calls, call.job_slot);
}

COVEY_INLINE pending_call& fair_queue::pop(time_point now) noexcept {
    COVEY_ASSERT(m_size != 0 && m_with_calls != 0);
    const job_shares::place slot = m_shares.next(m_with_calls);
    job_queue& job = m_jobs[slot];
    if (m_shares.has_several()) {
        begin_charge(slot, now);
        if (job.size == 1) m_awaited |= job_shares::bit(slot);  // other peers may have more
    }
    level* chosen = &job.levels.front();
    bool is_starving = false;
    for (level& each : job.levels) {
        if (each.calls.size == 0) {
            each.passed = 0;
        } else if (chosen->calls.size == 0) {
            chosen = &each;
        } else if (chosen != &each && ++each.passed > max_passed) {
            chosen = &each;
            is_starving = true;
        }
    }
    chosen->passed = 0;
    pending_call& call = is_starving || ++chosen->popped % oldest_interval == 0 ? *chosen->calls.oldest : *chosen->calls.newest;
    remove(call);
    return call;
}

COVEY_INLINE std::size_t fair_queue::size_of(std::uint64_t job) const noexcept {
    if (job == any_job) return m_size;
    std::size_t size = 0;
    for (job_shares::place slot = 0; slot < job_shares::jobs_max; ++slot) size += m_shares.job_at(slot) == job ? m_jobs[slot].size : 0;
    return size;
}

COVEY_INLINE void fair_queue::take(const steal_request& request, std::size_t total, function_ref<bool(const pending_call&)> which,
                                   call_list& out) noexcept {
    job_shares::places jobs = 0;
    for (job_shares::place slot = 0; slot < job_shares::jobs_max; ++slot) {
        if (request.job == any_job || m_shares.job_at(slot) == request.job) jobs |= job_shares::bit(slot);
    }
    std::size_t budget = std::size_t{4} * steal_request::max_batch;  // bounds the time under the queue's lock
    const auto take_until = [&](job_queue& job, std::size_t count) {
        for (level& each : job.levels) {
            for (pending_call* next = each.calls.oldest; next != nullptr && out.size < count && budget != 0; --budget) {
                pending_call& call = *std::exchange(next, next->newer);
                if (!which(call) || (!call.may_prefetch && out.size >= request.ready)) continue;
                remove(call);
                out.push(call);
            }
        }
    };
    // The second pass makes up for jobs that had less than their share.
    for (const bool is_equal : {true, false}) {
        for (job_shares::places left = jobs & m_with_calls; left != 0 && out.size < total;) {
            const job_shares::place slot = m_shares.next(left);
            const std::size_t shares = is_equal ? static_cast<std::size_t>(std::popcount(left)) : 1;
            take_until(m_jobs[slot], out.size + (total - out.size + shares - 1) / shares);
            clear_bit(left, slot);
        }
    }
}

COVEY_INLINE priority fair_queue::top_rank() const noexcept {
    priority top = priority::low;
    if (m_size != 0) for_each_list([&top](std::uint64_t, const call_list& calls) { top = std::min(top, calls.oldest->rank); });
    return top;
}

COVEY_INLINE job_shares::place fair_queue::enter(std::uint64_t job, time_point now) noexcept {
    const job_shares::places in_use = m_with_calls | m_awaited;
    if (m_shares.find(job) == job_shares::jobs_max) ++m_epoch;
    const job_shares::place slot = m_shares.enter(job, in_use, now);
    if (m_shares.has_several()) m_shares.forget_old(in_use, now);
    const std::uint64_t only = m_shares.has_several() ? any_job : job;
    if (std::exchange(m_only_job, only) != only) ++m_epoch;
    return slot;
}

COVEY_INLINE std::uint64_t fair_queue::next_job() noexcept {
    return m_shares.has_several() ? m_shares.job_at(m_shares.next(m_shares.known())) : any_job;
}

COVEY_INLINE bool fair_queue::await_turn(std::uint64_t job, time_point now) noexcept {
    const job_shares::place slot = now != never ? enter(job, now) : m_shares.find(job);
    if (slot == job_shares::jobs_max || !m_shares.has_several()) return false;
    m_awaited |= job_shares::bit(slot);
    return true;
}

COVEY_INLINE std::uint64_t fair_queue::take_turn() noexcept {
    if (m_awaited == 0) return any_job;
    const job_shares::place slot = m_shares.next(m_with_calls | m_awaited);
    if ((m_with_calls & job_shares::bit(slot)) != 0) return any_job;
    clear_bit(m_awaited, slot);
    return m_shares.job_at(slot);
}

COVEY_INLINE fair_queue::charge& fair_queue::settle_charge(time_point now) noexcept {
    charge& current = m_charges[thread_number()];
    if (current.since == never || current.epoch != m_epoch || current.pauses != this_thread_state().pauses) return current;
    if (current.is_call) {
        m_shares.ran(current.slot, now - current.since);
    } else {
        m_shares.add(current.slot, now - current.since);
    }
    return current;
}

COVEY_INLINE void fair_queue::begin_charge(job_shares::place slot, time_point now) noexcept {
    m_shares.expect(slot);
    if (thread_number() == thread_numbers) return;  // several threads share this number, so only the job's mean is charged
    settle_charge(now) = {now, slot, true, this_thread_state().pauses, m_epoch};
}

COVEY_INLINE void fair_queue::on_start(std::uint64_t job, time_point now) noexcept {
    const job_shares::place slot = enter(job, now);
    if (m_shares.has_several()) begin_charge(slot, now);
}

COVEY_INLINE void fair_queue::on_end(time_point now) noexcept {
    if (m_only_job != any_job || thread_number() == thread_numbers) return;
    charge& current = settle_charge(now);
    current = {now, current.slot, false, this_thread_state().pauses, m_epoch};
}

}  // namespace covey::detail
