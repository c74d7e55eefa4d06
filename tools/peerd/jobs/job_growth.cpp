#include <peerd/jobs/job_growth.hpp>

#include <algorithm>

namespace peerd {

std::uint32_t max_peers_of(const job_spec& spec) {
    return std::max(static_cast<std::uint32_t>(std::min<std::uint64_t>(spec.settings.max_peers.value_or(0), 1024)), spec.peers);
}

job_resources needs_of_share(const job_spec& spec, const job_share& share) {
    const auto found = spec.settings.progress.extra_workers.find(share.first);
    return is_extra_share(spec, share) && found != spec.settings.progress.extra_workers.end() ? found->second : spec.needs;
}

void add_extra_share(job_record& job, job_share share, const job_resources& needs) {
    share.first = job.spec.peers;
    while (std::ranges::contains(job.shares, share.first, &job_share::first)) ++share.first;
    share.count = 1;
    job.spec.settings.progress.extra_workers[share.first] = needs;
    job.shares.push_back(std::move(share));
    std::uint32_t peers = 0;
    for (const job_share& each : job.shares) peers += each.count;
    job.spec.settings.progress.peak_peers = std::max(peers, peak_peers_of(job.spec));
}

std::uint32_t peak_peers_of(const job_spec& spec) { return spec.settings.progress.peak_peers.value_or(spec.peers); }

void forget_removed_shares(job_record& job) {
    std::erase_if(job.spec.settings.progress.extra_workers,
                  [&job](const auto& worker) { return !std::ranges::contains(job.shares, worker.first, &job_share::first); });
}

void note_failed_worker(job_record& job, const std::string& reason) {
    std::optional<std::uint32_t>& failed = job.spec.settings.progress.failed_workers;
    failed = failed.value_or(0) + 1;
    job.reason = (has_stopped_growing(job.spec) ? "has stopped growing: an extra worker " : "an extra worker ") + reason;
}

bool has_stopped_growing(const job_spec& spec) {
    constexpr std::uint32_t max_failed_workers = 3;
    return spec.settings.progress.failed_workers.value_or(0) >= max_failed_workers;
}

std::map<std::string, std::string> labels_for_jobs(std::map<std::string, std::string> labels) {
    labels.erase("state");
    labels.erase("deploy");
    return labels;
}

}  // namespace peerd
