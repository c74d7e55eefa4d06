// Jobs that may be waiting for the jobs that they have submitted. No I/O.
#pragma once

#include <peerd/jobs/fair_shares.hpp>

namespace peerd {

/// Returns the running jobs and batches that have a waiting descendant. The queue must not count on their end before that has run.
std::vector<job_record> find_waiting_parents(const std::vector<job_record>& jobs);

/// Returns true if the job fits its owner's quota beside those.
bool fits_quota_beside(const job_spec& spec, const quota& limits, const std::vector<job_record>& parents);

/// Returns how the reason of a job ends that cannot start while those run.
std::string describe_waiting_parents(const job_spec& spec, const std::vector<job_record>& parents);

}  // namespace peerd
