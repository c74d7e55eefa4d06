// Jobs with --max-peers.
//
// While work waits in such a job, it gets one extra worker on each further daemon, with all that is free there. The worker exits when
// it is idle, and its share is then removed.
#pragma once

#include <peerd/jobs/job_record.hpp>

namespace peerd {

/// Returns `spec.peers` for a job that does not grow.
std::uint32_t max_peers_of(const job_spec& spec);
inline bool may_grow(const job_spec& spec) { return max_peers_of(spec) > spec.peers; }

inline bool is_extra_share(const job_spec& spec, const job_share& share) { return share.first >= spec.peers; }
/// Returns what each peer of the share has reserved.
job_resources needs_of_share(const job_spec& spec, const job_share& share);
/// Gives the share the lowest free peer number.
void add_extra_share(job_record& job, job_share share, const job_resources& needs);
/// Returns the most peers that the job has had at once.
std::uint32_t peak_peers_of(const job_spec& spec);
/// Call it after shares were removed.
void forget_removed_shares(job_record& job);

/// Counts an extra worker that could not start. After three, the job stops growing until its next start.
void note_failed_worker(job_record& job, const std::string& reason);
bool has_stopped_growing(const job_spec& spec);

/// Returns a daemon's labels without those that mark it as a daemon.
std::map<std::string, std::string> labels_for_jobs(std::map<std::string, std::string> labels);

}  // namespace peerd
