#include <peerd/jobs/job_growth.hpp>

#include <covey/wire/codec.hpp>

#include <algorithm>
#include <charconv>

namespace peerd {

namespace {

constexpr const char* max_peers_extra = "max_peers";
constexpr const char* growth_types_extra = "node_types";
constexpr const char* failed_workers_extra = "failed_workers";
constexpr const char* peak_peers_extra = "peak_peers";
constexpr std::uint32_t failed_workers_max = 3;
constexpr std::string_view share_extra_prefix = "share.";

std::string share_extra_of(const job_share& share) { return std::string(share_extra_prefix) + std::to_string(share.first); }

template <class T>
void put_extra(job_spec& spec, const std::string& name, const T& value) {
    covey::byte_buffer encoded;
    covey::wire::encode(encoded, value);
    spec.extras[name] = covey::as_text(encoded.view());
}

/// A damaged entry must not stop the scheduler, so it counts as missing.
template <class T>
T extra_or(const job_spec& spec, const std::string& name, T fallback) {
    const auto found = spec.extras.find(name);
    if (found == spec.extras.end()) return fallback;
    try {
        T value;
        covey::wire::decode_into(covey::as_bytes_view(found->second), value);
        return value;
    } catch (const std::exception&) {
        return fallback;
    }
}

}  // namespace

std::uint32_t max_peers_of(const job_spec& spec) {
    std::uint32_t max_peers = 0;
    const auto found = spec.extras.find(max_peers_extra);
    if (found != spec.extras.end()) std::from_chars(found->second.data(), found->second.data() + found->second.size(), max_peers);
    return std::max(std::min(max_peers, 1024U), spec.peers);
}

void set_max_peers(job_spec& spec, std::uint32_t max_peers) { spec.extras[max_peers_extra] = std::to_string(max_peers); }

job_resources needs_of_share(const job_spec& spec, const job_share& share) {
    return is_extra_share(spec, share) ? extra_or(spec, share_extra_of(share), spec.needs) : spec.needs;
}

void add_extra_share(job_record& job, job_share share, const job_resources& needs) {
    const auto has_its_number = [&share](const job_share& other) { return other.first == share.first; };
    share.first = job.spec.peers;
    while (std::any_of(job.shares.begin(), job.shares.end(), has_its_number)) ++share.first;
    share.count = 1;
    put_extra(job.spec, share_extra_of(share), needs);
    job.shares.push_back(std::move(share));
    std::uint32_t peers = 0;
    for (const job_share& each : job.shares) peers += each.count;
    put_extra(job.spec, peak_peers_extra, std::max(peers, peak_peers_of(job.spec)));
}

std::uint32_t peak_peers_of(const job_spec& spec) { return extra_or(spec, peak_peers_extra, spec.peers); }

bool tells_of_growth(std::string_view extra) {
    return extra == max_peers_extra || extra == peak_peers_extra || extra.starts_with(earlier_daemon_extras);
}

void forget_removed_shares(job_record& job) {
    std::erase_if(job.spec.extras, [&job](const auto& extra) {
        const auto is_its_share = [&extra](const job_share& share) { return share_extra_of(share) == extra.first; };
        return extra.first.starts_with(share_extra_prefix) && std::none_of(job.shares.begin(), job.shares.end(), is_its_share);
    });
}

void note_failed_worker(job_record& job, const std::string& reason) {
    put_extra(job.spec, failed_workers_extra, extra_or(job.spec, failed_workers_extra, std::uint32_t{0}) + 1);
    job.reason = (has_stopped_growing(job.spec) ? "has stopped growing: an extra worker " : "an extra worker ") + reason;
}

bool has_stopped_growing(const job_spec& spec) { return extra_or(spec, failed_workers_extra, std::uint32_t{0}) >= failed_workers_max; }

void forget_failed_workers(job_spec& spec) { spec.extras.erase(failed_workers_extra); }

std::map<std::string, std::string> labels_for_jobs(std::map<std::string, std::string> labels) {
    labels.erase("state");
    labels.erase("deploy");
    return labels;
}

void set_growth_types(job_spec& spec, const std::vector<covey::node_type>& types) { put_extra(spec, growth_types_extra, types); }

std::vector<covey::node_type> growth_types_of(const job_spec& spec) {
    return extra_or(spec, growth_types_extra, std::vector<covey::node_type>());
}

}  // namespace peerd
