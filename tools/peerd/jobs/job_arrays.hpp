// Jobs with --array or --each-line, as the scheduler sees them. No I/O.
//
// An array has no processes. It waits in the queue, and each time that it is placed it starts a batch: a job that runs some of the tasks
// one after another, for about a second. So short tasks share the cost of a start, and other jobs get their turn after each batch.
// Every task is held, waiting, in one batch, succeeded or failed.
#pragma once

#include <peerd/jobs/job_record.hpp>
#include <peerd/jobs/task_set.hpp>

#include <nlohmann/json_fwd.hpp>

namespace peerd {

/// After this time a batch starts no further task.
inline constexpr std::int64_t batch_time_ms = 1000;

/// A daemon reports it as the key of its attempt.
struct batch_outcome {
    std::vector<int> exit_codes;  ///< of the batch's first tasks
    bool has_time_left = false;   ///< its last task has ended within batch_time_ms; mounts and commits do not count
};

std::string encode_batch_outcome(const batch_outcome& outcome);
batch_outcome decode_batch_outcome(std::string_view text);

/// Throws std::runtime_error for an array that cannot be run.
void check_array(const job_spec& spec);
/// Sets what the scheduler keeps. With the record of an earlier run, which may be null, the tasks that have succeeded are left out. Throws
/// std::runtime_error if that had other tasks.
void begin_array(job_spec& spec, const job_record* earlier);

/// Returns the number of tasks that could start now. A listed job has only counts, so it includes those that are next in a batch.
std::uint64_t startable_tasks(const job_record& array);
/// Returns the tasks that have not succeeded and are in no batch.
task_set unfinished_tasks(const job_spec& array);
/// Lets those held tasks wait that are not `pending` in the array that they are --after-each, and fails those that have `failed` there.
void release_tasks(job_record& array, const task_set& pending, const task_set& failed);
/// Moves waiting tasks into a new job that is queued.
job_record make_batch(job_record& array);
/// Takes the outcome of a batch that no longer runs. `outcome`: nothing if its daemon was lost or has refused it.
void end_batch(job_record& array, const job_record& batch, const std::optional<batch_outcome>& outcome, std::int64_t wall_ms);
/// For an array with a batch that runs. The reason stays while it names a daemon that the array avoids.
void clear_array_reason(job_record& array);
/// Ends the array if no batch runs and none will.
void conclude_array(job_record& array, std::int64_t wall_ms);

/// Returns a text such as "40 of 100 tasks done, 2 failed, 4 running".
std::string describe_tasks(const job_spec& array);
/// Returns the numbers "total", "succeeded", "failed" and "running".
nlohmann::json tasks_json(const job_spec& array);

}  // namespace peerd
