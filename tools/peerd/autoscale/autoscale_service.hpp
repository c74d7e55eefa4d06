// A daemon's part in autoscaling: it reports demand to the scheduler, prepares extra workers, and answers the autoscaler.
#pragma once

#include <peerd/hosting/job_host.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// Tells the leader of this daemon's processes and their demand, until it is asked to stop.
covey::task<void> report_activity(const record_store& records, const job_host& host);
/// A launch step for jobs with --max-peers.
covey::task<void> prepare_growing_job(const covey::peer& self, const job_spec& spec, job_order& order);
/// Shows the scheduler the autoscaler's record. It blocks.
void show_autoscaler(job_scheduler& scheduler, const record_store& records);

// ---- Remote functions for autoscalers, on any daemon. The caller needs the deploy role, or is a trusted daemon.

covey::task<record> read_autoscale_record(covey::context& ctx);
/// Returns the new version, or 0 if the record has another version or the outcome is unknown.
covey::task<std::uint64_t> write_autoscale_record(covey::context& ctx, std::uint64_t expected_version, std::string value);
/// Returns nothing while there is no leader that knows the daemons. `forwards`: a daemon that does not lead asks the leader.
covey::task<std::optional<cluster_load>> tell_cluster_load(covey::context& ctx, std::vector<covey::node_type> types, bool forwards);

}  // namespace peerd
