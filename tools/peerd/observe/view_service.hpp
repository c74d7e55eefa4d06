// What a daemon tells the views beyond its processes.
#pragma once

#include <peerd/apps/app_logs.hpp>
#include <peerd/jobs/job_record.hpp>

#include <covey/core/metrics_snapshot.hpp>

namespace peerd {

using reservations = std::map<daemon_id, job_resources>;
/// Returns what the running ones among these jobs have reserved.
reservations reservations_of(const std::vector<job_record>& jobs);

// ---- Remote functions.

/// Returns what this daemon offers to submitted jobs. Open to every role.
job_resources tell_capacity(covey::context& ctx);
/// Returns the sums over everybody's jobs, which name nobody. Open to every role.
covey::task<reservations> tell_reservations(covey::context& ctx);
/// Returns this daemon's series of the caller's apps. It needs the deploy role, or is limited to a user's own apps.
covey::metrics::snapshot tell_app_metrics(covey::context& ctx);
/// Returns the last lines of this daemon's log of a job and of its copies, by daemon. It needs the deploy role, or is limited to a user's
/// own jobs. `min_segment`: as in log_start.
covey::task<replica_logs> tell_job_log_end(covey::context& ctx, std::string id, std::uint64_t min_segment);

}  // namespace peerd
