// Chooses the idle replicas that give their GPUs to waiting jobs and replicas. No I/O.
//
// An app's controller writes replica_settings::spare. The scheduler answers with `is_wanted`, and the controller stops that replica unless
// a request has come meanwhile.
#pragma once

#include <peerd/jobs/job_placement.hpp>

namespace peerd {

using daemon_filter = std::function<bool(const job_record&, const host_capacity&)>;

/// Marks only replicas without which a job cannot start, and none for a job that would still wait.
/// `waiting`: those of `jobs` that have found no place, in the order of the queue. `idle`: the daemons without their jobs.
void mark_wanted_replicas(std::vector<job_record>& jobs, const std::vector<const job_record*>& waiting,
                          const std::vector<host_capacity>& idle, const quota_table& quotas, const daemon_filter& may_use);

}  // namespace peerd
