// The requests for jobs.
#pragma once

#include <peerd/client/job_draft.hpp>
#include <peerd/jobs/job_service.hpp>

namespace peerd::client {

/// Returns the job in which this command runs.
std::optional<std::string> enclosing_job();

struct job_request {
    submit_options job;
    std::vector<std::string> argv;
    bool resumes = false;
};
/// Returns a random id, as a job without one gets.
std::string new_job_id();
/// As find_submitted, but it waits for the end of a job that is being stopped.
std::optional<job_record> find_resumable(observer& looking, const std::string& id);
submission submit(observer& looking, const job_request& request);
/// Throws what `submit` would, and changes nothing.
sent_items check(observer& looking, const job_request& request);

job_record require_job(observer& looking, const std::string& id);
/// Returns when the job has ended, or has reached that phase. It outlasts the loss of daemons.
job_record await_job(observer& looking, const std::string& id, job_phase phase = job_phase::succeeded,
                     std::optional<double> timeout_s = {});
/// Returns the lines of both streams so far.
std::string read_log(observer& looking, const std::string& id);

struct stopping_job {
    std::vector<std::string> machines;
    bool was_submitted = false;
};
stopping_job stop(observer& looking, const std::string& id);
/// Removes the record and the logs of an ended job.
void forget(observer& looking, const std::string& id);
/// Jobs of `peerd run` need no quorum, so for their ids this returns nothing when the records cannot be read.
std::optional<job_record> find_unless_direct(observer& looking, const std::string& id);

}  // namespace peerd::client
