// A daemon's part in autoscaling: it reports demand to the scheduler, prepares extra workers, and answers the autoscaler.
#pragma once

#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/job_service.hpp>

namespace peerd {

void install_autoscaling(job_service& service);
/// Shows the scheduler the autoscaler's record. It blocks.
void show_autoscaler(job_scheduler& scheduler, const record_store& records);
/// Tells the jobs whose main peer runs here where they could grow.
void pass_on_node_types(const std::vector<job_assignment>& assigned);

// ---- Remote functions for autoscalers, on any daemon. The caller needs the deploy role, or is a trusted daemon.

covey::task<record> read_autoscale_record(covey::context& ctx);
/// Returns the new version, or 0 if the record has another version or the outcome is unknown.
covey::task<std::uint64_t> write_autoscale_record(covey::context& ctx, std::uint64_t expected_version, std::string value);
/// Returns nothing while there is no leader that knows the daemons. `forwards`: a daemon that does not lead asks the leader.
covey::task<std::optional<cluster_load>> tell_cluster_load(covey::context& ctx, std::vector<covey::node_type> types, bool forwards);

}  // namespace peerd
