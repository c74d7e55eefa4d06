#include <peerd/jobs/job_placement.hpp>

#include <peerd/hosting/rank_spread.hpp>
#include <peerd/jobs/host_size.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/volume_mounts.hpp>

#include <covey/util/assert.hpp>

#include <algorithm>
#include <iterator>
#include <tuple>

namespace peerd {

namespace {

bool reserves_nothing(const job_resources& needs) {
    return needs.cpus == 0 && needs.gpus == 0 && needs.memory_mib == 0 && needs.custom.empty();
}

/// Any number of ranks fits if they reserve nothing, so a range of them gets one for each daemon.
std::uint32_t wanted_peers(const std::vector<host_capacity>& hosts, const job_spec& spec) {
    const rank_range range = rank_range_of(spec);
    if (!reserves_nothing(spec.needs)) return range.max;
    const auto fitting = std::count_if(hosts.begin(), hosts.end(), [&spec](const host_capacity& each) { return each.fits(spec); });
    return std::clamp(static_cast<unsigned>(fitting), range.min, range.max);
}

/// Ranks with GPUs go to few hosts, whose GPUs have the fastest links. Those that reserve nothing are spread evenly.
std::size_t crowding_for_rank(const host_capacity& host, const job_spec& spec, const std::vector<job_share>& shares, std::uint32_t left) {
    const auto own = std::find_if(shares.begin(), shares.end(), [&](const job_share& each) { return each.daemon == host.host->daemon; });
    if (spec.needs.gpus == 0) return own != shares.end() && reserves_nothing(spec.needs) ? own->count : 0;
    return own != shares.end() ? 0 : 1 + left - std::min<std::size_t>(left, host.gpus.size() / spec.needs.gpus);
}

/// Puts the main peer on `home` if it fits.
std::vector<job_share> place_peers(std::vector<host_capacity> hosts, const job_spec& spec, daemon_id home) {
    std::vector<job_share> shares;
    const bool is_ranks = has_ranks(spec);
    const std::uint32_t wanted = is_ranks ? wanted_peers(hosts, spec) : spec.peers;
    for (std::uint32_t peer = 0; peer < wanted; ++peer) {
        host_capacity* best = nullptr;
        for (host_capacity& each : hosts) {
            if (!each.fits(spec)) continue;
            if (is_ranks) each.crowding = crowding_for_rank(each, spec, shares, wanted - peer);
            const bool is_home = peer == 0 && each.host->daemon == home;
            if (is_home || best == nullptr || each.is_better_than(*best, spec.needs)) best = &each;
            if (is_home) break;
        }
        if (best == nullptr && peer < spec.peers) return {};
        if (best == nullptr) break;
        const host_report& host = *best->host;
        auto share = std::find_if(shares.begin(), shares.end(), [&](const job_share& each) { return each.daemon == host.daemon; });
        if (share == shares.end()) share = shares.insert(share, {host.daemon, host.boot, host.name, host.lease_ms, 0, 0, {}});
        ++share->count;
        best->take(spec.needs);
        share->gpus.insert(share->gpus.end(), best->gpus.begin(), best->gpus.begin() + spec.needs.gpus);
        best->gpus.erase(best->gpus.begin(), best->gpus.begin() + spec.needs.gpus);
    }
    for (std::size_t i = 1; i < shares.size(); ++i) shares[i].first = shares[i - 1].first + shares[i - 1].count;
    return shares;
}

/// `place_peers` chooses the hosts to begin with, and the number of ranks.
std::vector<job_share> place_ranks(const std::vector<host_capacity>& hosts, const job_spec& spec, daemon_id home) {
    std::vector<job_share> shares = place_peers(hosts, spec, home);
    const unsigned per_host = ranks_per_host_of(spec);
    if (shares.empty() || (per_host == 0 && reserves_nothing(spec.needs))) return shares;
    std::map<daemon_id, std::size_t> chosen;
    for (const job_share& each : shares) chosen.emplace(each.daemon, chosen.size());
    const auto turn_of = [&chosen](const host_capacity& each) {
        const auto found = chosen.find(each.host->daemon);
        return found != chosen.end() ? found->second : chosen.size() + (each.is_autoscaled ? 1 : 0);
    };
    std::multimap<std::size_t, const host_capacity*> ordered;
    for (const host_capacity& each : hosts) ordered.emplace(turn_of(each), &each);
    const rank_range range = rank_range_of(spec);
    std::vector<unsigned> places;
    places.reserve(hosts.size());
    for (const auto& each : ordered) places.push_back(count_places(*each.second, spec, per_host != 0 ? per_host : range.max));
    const std::vector<unsigned> counts =
        per_host != 0 ? fill_hosts(places, range, per_host) : spread_ranks(places, count_peers(shares), shares.size());
    shares.clear();
    auto next = ordered.begin();
    for (const unsigned count : counts) {
        const host_capacity& on = *next++->second;
        if (count == 0) continue;
        shares.push_back({on.host->daemon, on.host->boot, on.host->name, on.host->lease_ms, count_peers(shares), count, on.gpus});
        shares.back().gpus.resize(std::size_t{count} * spec.needs.gpus);
    }
    return shares;
}

/// `gpus` stands for those of `there`.
bool covers(const job_resources& there, std::size_t gpus, const job_resources& needs) {
    const auto has_resource = [&there](const auto& need) {
        const auto found = there.custom.find(need.first);
        return need.second <= (found == there.custom.end() ? 0 : found->second);
    };
    return needs.cpus <= there.cpus && needs.memory_mib <= there.memory_mib && needs.gpus <= gpus &&
           std::ranges::all_of(needs.custom, has_resource);
}

/// Returns a waiting job that could run on this daemon and needs the same kind of resource as `spec`, or null.
const job_record* job_ahead_on(const host_capacity& host, const job_spec& spec) {
    const auto competes = [&spec](const job_record* other) { return need_same_resource(other->spec.needs, spec.needs); };
    const auto found = std::find_if(host.kept_for.begin(), host.kept_for.end(), competes);
    return found != host.kept_for.end() ? *found : nullptr;
}

}  // namespace

bool host_capacity::fits(const job_spec& spec) const {
    const auto has_label = [this](const auto& label) {
        if (const std::optional<job_resources> size = size_asked_by(label.first, label.second))
            return covers(host->capacity, host->gpus.size(), *size);
        const auto found = host->labels.find(label.first);
        return found != host->labels.end() && found->second == label.second;
    };
    if (spec.settings.replica.home.value_or(host->daemon) != host->daemon) return false;
    return allowed != 0 && covers(free, gpus.size(), spec.needs) && std::ranges::all_of(spec.where, has_label);
}

void host_capacity::take(const job_resources& needs) {
    free.cpus -= std::min(free.cpus, needs.cpus);
    free.memory_mib -= std::min(free.memory_mib, needs.memory_mib);
    for (const auto& [name, count] : needs.custom) free.custom[name] -= std::min(free.custom[name], count);
    ++peers;
    allowed -= std::min(allowed, 1U);
}

bool host_capacity::is_better_than(const host_capacity& other, const job_resources& needs) const {
    if (crowding != other.crowding) return crowding < other.crowding;
    if (is_autoscaled != other.is_autoscaled) return !is_autoscaled;
    if (!is_autoscaled || (needs.cpus == 0 && needs.gpus == 0 && needs.memory_mib == 0)) return peers < other.peers;
    return std::tuple(gpus.size(), peers == 0, free.cpus) < std::tuple(other.gpus.size(), other.peers == 0, other.free.cpus);
}

unsigned count_places(host_capacity host, const job_spec& spec, unsigned limit) {
    unsigned places = 0;
    for (; places < limit && host.fits(spec); ++places) {
        host.take(spec.needs);
        host.gpus.resize(host.gpus.size() - spec.needs.gpus);
    }
    return places;
}

void reserve_shares(std::vector<host_capacity>& hosts, const job_record& job) {
    for (const job_share& share : job.shares) {
        const auto found = std::ranges::lower_bound(hosts, share.daemon, {}, [](const host_capacity& each) { return each.host->daemon; });
        if (found == hosts.end() || found->host->daemon != share.daemon) continue;
        const job_resources needs = needs_of_share(job.spec, share);
        for (std::uint32_t i = 0; i < share.count; ++i) found->take(needs);
        for (const std::string& gpu : share.gpus) std::erase(found->gpus, gpu);
    }
}

void note_crowding(std::vector<host_capacity>& hosts, const job_spec& replica, const std::vector<job_record>& jobs) {
    std::map<daemon_id, std::size_t> crowding{{replica.settings.replica.avoided_daemon.value_or(0), jobs.size()}};
    for (const job_record& other : jobs) {
        if (other.phase != job_phase::running || !other.stopped_by.empty() || !is_replica_id(other.spec.id)) continue;
        if (app_of_replica(other.spec.id) == app_of_replica(replica.id) &&
            other.spec.settings.replica.version == replica.settings.replica.version)
            ++crowding[other.shares[0].daemon];
    }
    for (host_capacity& each : hosts) each.crowding = crowding[each.host->daemon];
}

std::string name_default_storage(const std::string& name, daemon_id daemon) { return name + "@" + std::to_string(daemon); }

std::vector<job_share> place_job(const std::vector<host_capacity>& hosts, const job_record& job) {
    const job_history& history = job.spec.settings.history;
    daemon_id home = history.storage || job.shares.empty() ? 0 : job.shares[0].daemon;
    std::map<std::string, std::vector<host_capacity>> groups;
    for (const host_capacity& each : hosts) {
        if (home != 0 && history.left_storage == name_default_storage(each.host->name, each.host->daemon)) home = each.host->daemon;
        if (may_use_storage(job, each.host->storage)) groups[each.host->storage].push_back(each);
    }
    std::vector<job_share> best;
    std::tuple<std::uint32_t, bool, bool, std::size_t> best_score;
    for (const auto& [storage, group] : groups) {
        std::vector<job_share> shares = has_ranks(job.spec) ? place_ranks(group, job.spec, home) : place_peers(group, job.spec, home);
        if (shares.empty()) continue;
        const decltype(best_score) score{count_peers(shares), shares[0].daemon == home, !storage.empty(), group.size()};
        if (score <= best_score) continue;
        best = std::move(shares);
        best_score = score;
    }
    return best;
}

std::uint32_t count_peers(const std::vector<job_share>& shares) {
    std::uint32_t peers = 0;
    for (const job_share& each : shares) peers += each.count;
    return peers;
}

const job_record* keep_hosts_for(const job_record& job, std::vector<host_capacity>& hosts, const std::vector<host_capacity>& idle) {
    const job_record* ahead = nullptr;
    auto next = hosts.begin();
    for (const host_capacity& each : idle) {
        while (next->host != each.host) ++next;
        if (!each.fits(job.spec) || !may_use_storage(job, each.host->storage)) continue;
        const job_record* const here = job_ahead_on(*next, job.spec);
        if (here == nullptr) next->kept_for.push_back(&job);
        if (ahead == nullptr) ahead = here;
    }
    return ahead;
}

void mark_crowded_replicas(std::vector<job_record>& jobs, const std::vector<host_capacity>& hosts, std::int64_t wall_ms) {
    constexpr std::int64_t settling_ms = 10'000;
    std::map<std::string_view, std::vector<job_record*>> apps;
    for (job_record& job : jobs) {
        if (is_replica_id(job.spec.id) && !attaches_volumes(job.spec.settings)) apps[app_of_replica(job.spec.id)].push_back(&job);
    }
    for (const auto& app : apps) {
        const auto is_settled = [&](const job_record* job) {
            const job_settings& settings = job->spec.settings;
            return job->phase == job_phase::running && job->stopped_by.empty() && wall_ms - job->started_ms >= settling_ms &&
                   job->spec.settings.replica.version == app.second[0]->spec.settings.replica.version && !settings.replica.is_crowded &&
                   !settings.replica.avoided_daemon && !settings.progress.refusals;
        };
        if (!std::all_of(app.second.begin(), app.second.end(), is_settled)) continue;
        std::set<daemon_id> used;
        job_record* crowded = nullptr;
        for (job_record* const job : app.second) crowded = used.insert(job->shares[0].daemon).second ? crowded : job;
        if (crowded == nullptr) continue;
        std::vector<host_capacity> open;
        std::copy_if(hosts.begin(), hosts.end(), std::back_inserter(open), [crowded](const host_capacity& each) {
            return each.fits(crowded->spec) && job_ahead_on(each, crowded->spec) == nullptr;
        });
        const auto is_better = [&used](const host_capacity& each) { return !each.is_autoscaled && !used.contains(each.host->daemon); };
        if (std::none_of(open.begin(), open.end(), is_better)) continue;
        job_record successor;
        successor.spec = crowded->spec;
        successor.spec.settings.history.storage.reset();
        note_crowding(open, successor.spec, jobs);
        const std::vector<job_share> shares = place_job(open, successor);
        if (!shares.empty() && !used.contains(shares[0].daemon)) crowded->spec.settings.replica.is_crowded = true;
    }
}

void assert_valid_start(const job_record& job, const std::vector<job_share>& shares, const std::vector<job_record>& jobs) {
    COVEY_ASSERT(job.phase == job_phase::queued && job.stopped_by.empty());
    std::uint32_t peers = 0;
    for (const job_share& share : shares) {
        COVEY_ASSERT(ranks_per_host_of(job.spec) == 0 || share.count == ranks_per_host_of(job.spec));
        COVEY_ASSERT(share.first == peers && share.gpus.size() == std::size_t{share.count} * job.spec.needs.gpus);
        peers += share.count;
        const auto overlaps = [&share](const job_share& other) {
            return other.daemon == share.daemon &&
                   std::find_first_of(other.gpus.begin(), other.gpus.end(), share.gpus.begin(), share.gpus.end()) != other.gpus.end();
        };
        for (const job_record& other : jobs)
            COVEY_ASSERT(other.phase != job_phase::running || std::none_of(other.shares.begin(), other.shares.end(), overlaps));
    }
    const rank_range range = rank_range_of(job.spec);
    COVEY_ASSERT(peers >= range.min && peers <= range.max);
}

}  // namespace peerd
