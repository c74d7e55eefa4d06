// One start of a job on this daemon: its states, and how the kinds of job differ.
#pragma once

#include <peerd/hosting/job_host.hpp>
#include <peerd/jobs/job_log.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/task_batch.hpp>

#include <covey/task/async_mutex.hpp>

namespace peerd {

using attempt_outcome = attempt_report::outcome;
inline constexpr std::size_t attempt_reason_bytes_max = 2000;

struct attempt_policy {
    bool is_essential = false;  ///< the job cannot go on without it, so it has the time limit, and never starts twice
    bool runs_ranks = false;    ///< its outcome is that of all its processes, and not that of peer 0
    /// It needs no lease, and the replica host polls it. If it is essential, only that ends it, so that it can finish its requests.
    bool is_replica = false;
    bool is_scheduled = true;  ///< otherwise it has no share of the machine, and no copy of its log

    bool is_ended_by_app() const noexcept { return is_replica && is_essential; }
};

inline attempt_policy policy_for(const job_assignment& assignment) {
    if (assignment.spec.settings.ranks) return {.is_essential = true, .runs_ranks = true};
    return {.is_essential = assignment.share.first == 0, .is_replica = is_replica_id(assignment.spec.id)};
}
inline constexpr attempt_policy local_replica_policy{.is_essential = true, .is_replica = true, .is_scheduled = false};

/// It moves forward, but from `saving_log` back to `running`.
enum class attempt_stage : std::uint8_t {
    preparing,
    running,
    saving_log,  ///< its outcome is reported afterwards
    over,        ///< it has no processes, and will start none
    polled,      ///< the replica host knows that
};

/// What the scheduler wants of it.
enum class attempt_wish : std::uint8_t {
    run,
    stop,
    drop,  ///< it is forgotten once it is over
};

/// The log of a start. The batches of an array share one.
struct attempt_log {
    attempt_log(const std::string& root, const std::string& id, log_start start) : writer(root, id, start) {}

    std::mutex mutex;  // guards the next two
    job_log_writer writer;
    std::set<std::string> own_lines;  ///< that an array's log has
    covey::async_mutex saving;
    std::atomic<bool> has_batch{false};
};

struct job_attempt {
    job_attempt(job_assignment given, attempt_policy its_policy) : assignment(std::move(given)), policy(its_policy) {
        report.id = assignment.spec.id;
        report.token = assignment.token;
    }

    bool has_main() const noexcept { return assignment.share.first == 0; }
    bool is_over() const noexcept { return stage >= attempt_stage::over; }
    void mark_over() noexcept { stage = std::max(stage, attempt_stage::over); }

    const job_assignment assignment;
    const attempt_policy policy;
    attempt_stage stage = attempt_stage::preparing;
    attempt_wish wish = attempt_wish::run;
    attempt_report report;
    std::shared_ptr<hosted_job> processes;
    std::shared_ptr<task_batch> batch;  ///< may be null
    std::chrono::milliseconds time_limit_end = std::chrono::milliseconds::max();
    bool has_timed_out = false;
    std::string journal;                             ///< where one would be that no other daemon sees; may be empty
    std::string stopped_by, last_errors, last_line;  ///< of a replica

    // Only the attempt's own task uses these, without the mutex.
    std::shared_ptr<job_companion> companion;
    std::optional<happening> main_end;  ///< held back until the companion has finished
    std::shared_ptr<attempt_log> log;
    bool has_listened = false;
};

}  // namespace peerd
