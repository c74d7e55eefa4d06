// Jobs with --ranks.
//
// `job_spec::peers` is the minimum while such a job is queued, and otherwise the size of its latest start. All its shares are equal: it
// succeeds when each has, and it leaves a start only when none runs any more.
#pragma once

#include <peerd/jobs/job_record.hpp>

namespace peerd {

inline bool has_ranks(const job_spec& spec) { return spec.settings.ranks.has_value(); }
/// Returns `peers` as both bounds for any other job.
inline rank_range rank_range_of(const job_spec& spec) { return spec.settings.ranks.value_or(rank_range{spec.peers, spec.peers}); }
/// Returns 0 for any number.
inline unsigned ranks_per_host_of(const job_spec& spec) {
    return has_ranks(spec) ? static_cast<unsigned>(spec.settings.ranks_per_host.value_or(0)) : 0;
}

/// Returns the rendezvous address that the share has reported, or null if it has not finished.
inline const std::string* find_finished_share(const job_spec& spec, const job_share& share) {
    const auto found = spec.settings.progress.finished_shares.find(share.first);
    return found != spec.settings.progress.finished_shares.end() ? &found->second : nullptr;
}

}  // namespace peerd
