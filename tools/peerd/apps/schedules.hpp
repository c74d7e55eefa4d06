// Schedules: their records, and the loop in which the record store's leader submits their jobs.
#pragma once

#include <peerd/apps/cron.hpp>
#include <peerd/jobs/job_service.hpp>

namespace peerd {

/// What `peerd schedule list` shows.
struct schedule_summary {
    std::string name;
    schedule_rule rule;
    schedule_progress progress;
    std::string program;
    std::int64_t next = 0;      ///< 0: the record cannot be read or its job is refused, and `program` says why
    job_spec job{};             ///< without the values of its variables
    std::string last_result{};  ///< the state of its latest firing's job, if that is known
};

/// Sent in calls.
struct stored_request {
    job_spec spec;
    schedule_rule rule{};  ///< of a schedule
};

/// Returns whether the job was submitted by `peerd schedule run`.
bool is_manual_run(std::string_view job, const std::string& schedule);

/// Returns false if there is no such schedule.
covey::task<bool> erase_schedule(record_store& records, const std::string& name);

/// Runs on every daemon until it is asked to stop.
covey::task<void> run_schedules(job_service& service);

// ---- Remote functions. They need the deploy role, or are limited to a user's own.

/// Returns the next firing. A schedule that is replaced keeps its progress, so that no firing runs twice or overlaps unnoticed.
covey::task<std::int64_t> add_schedule(covey::context& ctx, std::string name, schedule_rule rule, job_spec spec);
/// Makes the checks of `add_schedule`, and changes nothing.
covey::task<void> check_schedule(covey::context& ctx, std::string name, schedule_rule rule, job_spec spec);
/// Submits its job now, and returns the id. Throws if that would overlap against the schedule's policy, unless `is_forced`.
covey::task<std::string> run_schedule(covey::context& ctx, std::string name, std::string by, bool is_forced);
covey::task<bool> remove_schedule(covey::context& ctx, std::string name);
/// A paused schedule does not fire, and does not make up for that later. Returns false if there is no such schedule.
covey::task<bool> pause_schedule(covey::context& ctx, std::string name, bool pauses);
/// Returns the schedule or job with that name, for a request that keeps its options.
covey::task<std::optional<stored_request>> tell_stored_request(covey::context& ctx, std::string name, bool is_schedule);
covey::task<std::vector<schedule_summary>> list_schedules(covey::context& ctx);

}  // namespace peerd
