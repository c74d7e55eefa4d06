// The queued calls that any peer may run, by job and priority.
#pragma once

#include <covey/call/detail/thread_number.hpp>
#include <covey/core/function.hpp>
#include <covey/place/detail/call_list.hpp>
#include <covey/place/detail/job_shares.hpp>

#include <array>

namespace covey::detail {

/// Local workers take the newest call and other peers the oldest. The job that has used least of this peer's workers goes first. Within a
/// job higher priorities go first, but nothing starves. Not thread-safe.
class fair_queue {
public:
    static constexpr std::uint64_t any_job = 0;

    std::size_t size() const noexcept { return m_size; }
    /// Returns the expected run time of all queued calls.
    duration backlog() const noexcept { return duration(m_expected_ns); }

    /// Returns true if the call's job had none queued and competes with other jobs.
    bool push(pending_call& call) noexcept;
    void remove(pending_call& call) noexcept;
    /// Removes the call that a local worker runs next. The queue must not be empty.
    pending_call& pop(time_point now) noexcept;
    /// Returns the number of calls of that job, or of all.
    std::size_t size_of(std::uint64_t job) const noexcept;
    /// Moves up to `total` calls for which `which` is true to the empty list `out`, equally from each job.
    void take(const steal_request& request, std::size_t total, function_ref<bool(const pending_call&)> which, call_list& out) noexcept;
    /// Returns the highest priority of a queued call; `low` if there is none.
    priority top_rank() const noexcept;

    /// Calls `visit(job, list)` for each list that is not empty.
    template <std::invocable<std::uint64_t, const call_list&> Visit>
    void for_each_list(Visit visit) const {
        for (job_shares::place slot = 0; slot < job_shares::jobs_max; ++slot) {
            for (const level& each : m_jobs[slot].levels) {
                if (each.calls.size != 0) visit(m_shares.job_at(slot), each.calls);
            }
        }
    }

    // ---- fair shares, also of jobs whose calls are queued on other peers

    /// Returns the only job seen recently; any_job if there are several or none.
    std::uint64_t only_job() const noexcept { return m_only_job; }
    bool has_several_jobs() const noexcept { return m_shares.has_several(); }
    /// Returns the job that has used least; any_job unless there are several.
    std::uint64_t next_job() noexcept;
    /// Another peer has calls of this job. `now` is `never` if that is not news. Returns false if no other job competes with it.
    bool await_turn(std::uint64_t job, time_point now) noexcept;
    bool awaits_turn() const noexcept { return m_awaited != 0; }
    void forget_turns() noexcept { m_awaited = 0; }
    /// Returns an awaited job that goes before all queued calls, once; any_job if there is none.
    std::uint64_t take_turn() noexcept;
    /// This thread starts a call that was not popped here.
    void on_start(std::uint64_t job, time_point now) noexcept;
    /// A call has ended on this thread.
    void on_end(time_point now) noexcept;

private:
    static constexpr unsigned max_passed = 8;        // a lower priority is served after it was passed over so often
    static constexpr unsigned oldest_interval = 61;  // every so many pops take the oldest call

    struct level {
        call_list calls;
        unsigned passed = 0;
        unsigned popped = 0;
    };
    struct job_queue {
        std::array<level, 3> levels;  // by priority
        std::size_t size = 0;
    };
    /// The job that a thread's time is charged to.
    struct charge {
        time_point since = never;
        job_shares::place slot = 0;
        bool is_call = false;      // otherwise it is the code that awaited one
        std::uint32_t pauses = 0;  // the thread's count; if that has changed, the thread was idle in between
        std::uint32_t epoch = 0;
    };

    call_list& list_of(const pending_call& call) noexcept {
        return m_jobs[call.job_slot].levels[static_cast<std::size_t>(call.rank)].calls;
    }
    job_shares::place enter(std::uint64_t job, time_point now) noexcept;
    void begin_charge(job_shares::place slot, time_point now) noexcept;
    charge& settle_charge(time_point now) noexcept;

    job_shares m_shares;
    std::array<job_queue, job_shares::jobs_max> m_jobs;
    job_shares::places m_with_calls = 0;
    job_shares::places m_awaited = 0;
    std::array<charge, thread_numbers> m_charges;
    std::uint32_t m_epoch = 0;  // changes when charges in progress become meaningless
    std::uint64_t m_only_job = any_job;
    std::size_t m_size = 0;
    std::int64_t m_expected_ns = 0;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/place/impl/fair_queue.ipp>
#endif
