#pragma once

#include <peerd/jobs/job_arrays.hpp>

namespace covey_test {

/// Adds the record of a job that has just been submitted.
inline void add_queued_job(peerd::record_map& active, peerd::job_spec spec, std::int64_t submitted_ms) {
    peerd::job_record job;
    job.spec = std::move(spec);
    if (is_array(job.spec)) begin_array(job.spec, nullptr);
    job.submitted_ms = submitted_ms;
    active[peerd::active_jobs_prefix + job.spec.id] = {1, encode_job(job)};
}

}  // namespace covey_test
