// Jobs with --max-peers: what their records and assignments keep in `job_spec::extras`.
//
// While work waits in such a job, it gets one extra worker on each further daemon, with all that is free there. The worker exits when
// it is idle, and its share is then removed.
#pragma once

#include <peerd/jobs/job_record.hpp>

#include <covey/call/demand.hpp>

namespace peerd {

/// Returns `spec.peers` for a job that does not grow.
std::uint32_t max_peers_of(const job_spec& spec);
void set_max_peers(job_spec& spec, std::uint32_t max_peers);
inline bool may_grow(const job_spec& spec) { return max_peers_of(spec) > spec.peers; }

inline bool is_extra_share(const job_spec& spec, const job_share& share) { return share.first >= spec.peers; }
/// Returns what each peer of the share has reserved.
job_resources needs_of_share(const job_spec& spec, const job_share& share);
/// Gives the share the lowest free peer number.
void add_extra_share(job_record& job, job_share share, const job_resources& needs);
/// Returns the most peers that the job has had at once.
std::uint32_t peak_peers_of(const job_spec& spec);
/// Returns true for the extras that `may_grow`, `peak_peers_of` and `daemons_used_by` read.
bool tells_of_growth(std::string_view extra);
/// Call it after shares were removed.
void forget_removed_shares(job_record& job);

/// Counts an extra worker that could not start. After three, the job stops growing until its next start.
void note_failed_worker(job_record& job, const std::string& reason);
bool has_stopped_growing(const job_spec& spec);
void forget_failed_workers(job_spec& spec);

/// Returns a daemon's labels without those that mark it as a daemon.
std::map<std::string, std::string> labels_for_jobs(std::map<std::string, std::string> labels);

/// For assignments only: where the job could get an extra worker.
void set_growth_types(job_spec& spec, const std::vector<covey::node_type>& types);
std::vector<covey::node_type> growth_types_of(const job_spec& spec);

}  // namespace peerd
