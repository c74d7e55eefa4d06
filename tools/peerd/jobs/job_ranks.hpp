// Jobs with --ranks: what their records keep in `job_spec::extras`.
//
// `job_spec::peers` is the minimum while such a job is queued, and otherwise the size of its latest start. All its shares are equal: it
// succeeds when each has, and it leaves a start only when none runs any more.
#pragma once

#include <peerd/jobs/job_record.hpp>
#include <peerd/launch/ranks.hpp>

namespace peerd {

/// In the labels of a host_report: the daemon can run ranks.
inline constexpr const char* ranks_label = "covey.ranks";

/// Its value is that of --ranks.
inline constexpr const char* ranks_extra = "ranks";
inline bool has_ranks(const job_spec& spec) { return spec.extras.contains(ranks_extra); }
/// Returns `peers` as both bounds for any other job. check_job_spec refuses a range that cannot be read.
rank_range rank_range_of(const job_spec& spec);

/// Keeps the success of a share, which its daemon may forget. `rendezvous` is for shares that start after rank 0 has ended.
void note_finished_share(job_spec& spec, const job_share& share, const std::string& rendezvous);
/// Returns that address, or null if the share has not finished.
const std::string* find_finished_share(const job_spec& spec, const job_share& share);
void forget_finished_shares(job_spec& spec);

/// Keeps the first failure of a job, and returns `reason` with it if they differ.
std::string with_first_failure(job_spec& spec, const std::string& reason);

}  // namespace peerd
