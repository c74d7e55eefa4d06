#include <peerd/jobs/job_scheduler.hpp>

#include <peerd/jobs/job_growth.hpp>

#include <covey/util/assert.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <exception>
#include <iterator>
#include <tuple>

namespace peerd {

namespace {

constexpr covey::util::backoff restart_backoff{std::chrono::milliseconds(250), std::chrono::seconds(32)};

/// Keys of job_spec::extras: how many starts in a row were refused; with a daemon's id, when it refused; and why a running job is ended in
/// order to start elsewhere. @{
constexpr const char* refusals_extra = "refusals";
constexpr std::string_view refused_by_extras = "refused/";
constexpr const char* withdrawn_extra = "withdrawn";
/// @}
constexpr std::uint64_t max_refusals = 20;
constexpr std::int64_t refusal_pause_ms = 30'000;

/// What a daemon has left to give.
struct host_capacity {
    const host_report* host;
    job_resources free;
    std::vector<std::string> gpus;
    std::uint32_t peers = 0;
    bool is_autoscaled = is_autoscaled_daemon(host->labels);
    std::vector<const job_record*> kept_for{};  // waiting jobs that could run here
    std::size_t crowding = 0;                   // for the replica that is being placed; it goes where this is lowest

    bool fits(const job_spec& spec) const {
        const auto has_label = [this](const auto& label) {
            const auto found = host->labels.find(label.first);
            return found != host->labels.end() && found->second == label.second;
        };
        const auto has_resource = [this](const auto& need) {
            const auto found = free.custom.find(need.first);
            return need.second <= (found == free.custom.end() ? 0 : found->second);
        };
        return spec.needs.cpus <= free.cpus && spec.needs.memory_mib <= free.memory_mib && spec.needs.gpus <= gpus.size() &&
               std::all_of(spec.where.begin(), spec.where.end(), has_label) &&
               std::all_of(spec.needs.custom.begin(), spec.needs.custom.end(), has_resource);
    }
    /// Takes all that one peer needs, except GPUs. A daemon may have restarted with less than its jobs have.
    void take(const job_resources& needs) {
        free.cpus -= std::min(free.cpus, needs.cpus);
        free.memory_mib -= std::min(free.memory_mib, needs.memory_mib);
        for (const auto& [name, count] : needs.custom) free.custom[name] -= std::min(free.custom[name], count);
        ++peers;
    }
    /// Fixed daemons come first, the least busy first. Autoscaled ones are filled one by one, so that others become idle.
    bool is_better_than(const host_capacity& other, const job_resources& needs) const {
        if (crowding != other.crowding) return crowding < other.crowding;
        if (is_autoscaled != other.is_autoscaled) return !is_autoscaled;
        if (!is_autoscaled || (needs.cpus == 0 && needs.gpus == 0 && needs.memory_mib == 0)) return peers < other.peers;
        return std::tuple(gpus.size(), peers == 0, free.cpus) < std::tuple(other.gpus.size(), other.peers == 0, other.free.cpus);
    }
};

/// `hosts` are ordered by their ids.
void reserve_shares(std::vector<host_capacity>& hosts, const job_record& job) {
    for (const job_share& share : job.shares) {
        const auto is_before = [&share](const host_capacity& each) { return each.host->daemon < share.daemon; };
        const auto found = std::partition_point(hosts.begin(), hosts.end(), is_before);
        if (found == hosts.end() || found->host->daemon != share.daemon) continue;
        const job_resources needs = needs_of_share(job.spec, share);
        for (std::uint32_t i = 0; i < share.count; ++i) found->take(needs);
        for (const std::string& gpu : share.gpus) std::erase(found->gpus, gpu);
    }
}

/// Spreads the replicas of one build of an app over the daemons.
void note_crowding(std::vector<host_capacity>& hosts, const job_spec& replica, const std::vector<job_record>& jobs) {
    std::map<daemon_id, std::size_t> crowding{{number_extra(replica, avoided_daemon_extra), jobs.size()}};
    for (const job_record& other : jobs) {
        if (other.phase != job_phase::running || !other.stopped_by.empty() || !is_replica_id(other.spec.id)) continue;
        if (app_of_replica(other.spec.id) == app_of_replica(replica.id) &&
            number_extra(other.spec, app_version_extra) == number_extra(replica, app_version_extra))
            ++crowding[other.shares[0].daemon];
    }
    for (host_capacity& each : hosts) each.crowding = crowding[each.host->daemon];
}

/// Puts the main peer on `home` if it fits. Returns no shares unless all peers fit.
std::vector<job_share> place_peers(std::vector<host_capacity> hosts, const job_spec& spec, daemon_id home = 0) {
    std::vector<job_share> shares;
    for (std::uint32_t peer = 0; peer < spec.peers; ++peer) {
        host_capacity* best = nullptr;
        for (host_capacity& each : hosts) {
            if (!each.fits(spec)) continue;
            const bool is_home = peer == 0 && each.host->daemon == home;
            if (is_home || best == nullptr || each.is_better_than(*best, spec.needs)) best = &each;
            if (is_home) break;
        }
        if (best == nullptr) return {};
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

/// Places a job on daemons with the same --storage, and on no others once it has started with one. A job that has used a daemon's default
/// storage returns to that daemon if it can.
std::vector<job_share> place_job(const std::vector<host_capacity>& hosts, const job_record& job) {
    const daemon_id home = job.spec.extras.contains(storage_extra) || job.shares.empty() ? 0 : job.shares[0].daemon;
    std::map<std::string, std::vector<host_capacity>> groups;
    for (const host_capacity& each : hosts) {
        if (may_use_storage(job, each.host->storage)) groups[each.host->storage].push_back(each);
    }
    std::vector<job_share> best;
    std::tuple<bool, bool, std::size_t> best_rank;
    for (const auto& [storage, group] : groups) {
        std::vector<job_share> shares = place_peers(group, job.spec, home);
        if (shares.empty()) continue;
        const std::tuple<bool, bool, std::size_t> rank{shares[0].daemon == home, !storage.empty(), group.size()};
        if (rank <= best_rank) continue;
        best = std::move(shares);
        best_rank = rank;
    }
    return best;
}

/// Call it before the job's shares are replaced by those of a start whose main peer is on `main`.
void note_job_history(job_record& job, const host_report& main) {
    std::map<std::string, std::string>& extras = job.spec.extras;
    extras.erase(left_storage_extra);
    const bool had_default = !job.shares.empty() && !extras.contains(storage_extra);
    if (had_default && (job.shares[0].daemon != main.daemon || !main.storage.empty())) extras[left_storage_extra] = job.shares[0].name;
    if (!main.storage.empty()) extras[storage_extra] = main.storage;
    for (const job_share& share : job.shares) note_earlier_daemon(job.spec, share);
}

bool compete_for_resources(const job_resources& a, const job_resources& b) {
    return (a.cpus != 0 && b.cpus != 0) || (a.gpus != 0 && b.gpus != 0) || (a.memory_mib != 0 && b.memory_mib != 0) ||
           std::any_of(a.custom.begin(), a.custom.end(), [&](const auto& need) { return b.custom.contains(need.first); });
}

/// Returns the waiting job for which this daemon is kept from `spec`, or null.
const job_record* job_ahead_on(const host_capacity& host, const job_spec& spec) {
    const auto competes = [&spec](const job_record* other) { return compete_for_resources(other->spec.needs, spec.needs); };
    const auto found = std::find_if(host.kept_for.begin(), host.kept_for.end(), competes);
    return found != host.kept_for.end() ? *found : nullptr;
}

/// Keeps the daemons on which a waiting job could run for it. Returns a job for which one of them is kept already, or null.
const job_record* keep_hosts_for(const job_record& job, std::vector<host_capacity>& hosts, const std::vector<host_capacity>& idle) {
    const job_record* ahead = nullptr;
    for (std::size_t i = 0; i < hosts.size(); ++i) {
        if (!idle[i].fits(job.spec) || !may_use_storage(job, idle[i].host->storage)) continue;
        const job_record* const here = job_ahead_on(hosts[i], job.spec);
        if (here == nullptr) hosts[i].kept_for.push_back(&job);
        if (ahead == nullptr) ahead = here;
    }
    return ahead;
}

/// Marks a replica that shares its daemon with another while a fixed daemon has none. An app that is changing, or whose starts have
/// failed on some daemon, stays as it is.
void mark_crowded_replicas(std::vector<job_record>& jobs, const std::vector<host_capacity>& hosts, std::int64_t wall_ms) {
    constexpr std::int64_t settling_ms = 10'000;
    std::map<std::string_view, std::vector<job_record*>> apps;
    for (job_record& job : jobs) {
        if (is_replica_id(job.spec.id)) apps[app_of_replica(job.spec.id)].push_back(&job);
    }
    for (const auto& app : apps) {
        const auto is_settled = [&](const job_record* job) {
            const std::map<std::string, std::string>& extras = job->spec.extras;
            return job->phase == job_phase::running && job->stopped_by.empty() && wall_ms - job->started_ms >= settling_ms &&
                   number_extra(job->spec, app_version_extra) == number_extra(app.second[0]->spec, app_version_extra) &&
                   !extras.contains(crowded_extra) && !extras.contains(avoided_daemon_extra) && !extras.contains(refusals_extra);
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
        successor.spec.extras.erase(storage_extra);
        note_crowding(open, successor.spec, jobs);
        const std::vector<job_share> shares = place_job(open, successor);
        if (!shares.empty() && !used.contains(shares[0].daemon)) crowded->spec.extras[crowded_extra] = "1";
    }
}

std::string describe_needs(const job_spec& spec) {
    std::string text = std::to_string(spec.peers) + (spec.peers == 1 ? " peer" : " peers");
    const char* separator = " with ";
    const auto add = [&](const std::string& name, const std::string& value) {
        text.append(std::exchange(separator, ", ")).append(name).append("=").append(value);
    };
    if (spec.needs.cpus != 0) add("cpus", std::to_string(spec.needs.cpus));
    if (spec.needs.gpus != 0) add("gpus", std::to_string(spec.needs.gpus));
    if (spec.needs.memory_mib != 0) add("memory_mib", std::to_string(spec.needs.memory_mib));
    for (const auto& [name, count] : spec.needs.custom) add(name, std::to_string(count));
    for (const auto& [name, value] : spec.where) add(name, value);
    return text;
}

std::string describe_wait(const job_spec& spec, const std::string& node_types) {
    return (node_types.empty() ? "waits for capacity" : waits_for_node_reason + node_types) + " for " + describe_needs(spec);
}

/// A job starts with all its peers, numbered without gaps, and with GPUs that no running job has.
void assert_valid_start(const job_record& job, const std::vector<job_share>& shares, const std::vector<job_record>& jobs) {
    COVEY_ASSERT(job.phase == job_phase::queued && job.stopped_by.empty());
    std::uint32_t peers = 0;
    for (const job_share& share : shares) {
        COVEY_ASSERT(share.first == peers && share.gpus.size() == std::size_t{share.count} * job.spec.needs.gpus);
        peers += share.count;
        const auto overlaps = [&share](const job_share& other) {
            return other.daemon == share.daemon &&
                   std::find_first_of(other.gpus.begin(), other.gpus.end(), share.gpus.begin(), share.gpus.end()) != other.gpus.end();
        };
        for (const job_record& other : jobs)
            COVEY_ASSERT(other.phase != job_phase::running || std::none_of(other.shares.begin(), other.shares.end(), overlaps));
    }
    COVEY_ASSERT(peers == job.spec.peers);
}

void finish_job(job_record& job, job_phase phase, int exit_code, std::string reason, std::int64_t wall_ms) {
    job.phase = phase;
    job.exit_code = exit_code;
    job.reason = std::move(reason);
    job.ended_ms = wall_ms;
}

void finish_stopped_job(job_record& job, std::int64_t wall_ms) {
    finish_job(job, job_phase::stopped, 128 + SIGTERM, "stopped by " + job.stopped_by, wall_ms);
}

std::string refused_by_key(daemon_id daemon) { return std::string(refused_by_extras) + std::to_string(daemon); }

/// Forgets the refusals whose pause is over, also by a clock that was set back. Returns true if some remain.
bool expire_refusals(job_spec& spec, std::int64_t wall_ms) {
    bool has_some = false;
    for (auto each = spec.extras.lower_bound(std::string(refused_by_extras)); each != spec.extras.end();) {
        if (!each->first.starts_with(refused_by_extras)) break;
        const bool is_over = std::abs(wall_ms - static_cast<std::int64_t>(number_extra(spec, each->first))) >= refusal_pause_ms;
        each = is_over ? spec.extras.erase(each) : std::next(each);
        has_some = has_some || !is_over;
    }
    return has_some;
}

/// A first start that was refused leaves no storage that the job would be tied to.
void forget_first_start(job_record& job) {
    const auto is_earlier_daemon = [](const auto& extra) { return extra.first.starts_with(earlier_daemon_extras); };
    if (std::any_of(job.spec.extras.begin(), job.spec.extras.end(), is_earlier_daemon)) return;
    job.shares.clear();
    job.spec.extras.erase(storage_extra);
}

void on_main_exit(job_record& job, const attempt_report& main, std::int64_t wall_ms) {
    if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
    if (const auto withdrawn = job.spec.extras.extract(withdrawn_extra)) {
        job.phase = job_phase::queued;
        job.reason = withdrawn.mapped();
        return;
    }
    job.spec.extras.erase(refusals_extra);
    if (main.exit_code == 0) return finish_job(job, job_phase::succeeded, 0, "", wall_ms);
    if (main.exit_code == suspended_exit_code) return finish_job(job, job_phase::suspended, main.exit_code, main.reason, wall_ms);
    if (job.restarts >= job.spec.max_restarts) return finish_job(job, job_phase::failed, main.exit_code, main.reason, wall_ms);
    job.phase = job_phase::queued;
    job.reason = "restarting after " + main.reason;
    job.not_before_ms = wall_ms + restart_backoff.at(job.restarts++) / std::chrono::milliseconds(1);
}

}  // namespace

std::vector<job_record> decode_jobs(const record_map& records) {
    std::vector<job_record> jobs;
    jobs.reserve(records.size());
    for (const auto& [key, stored] : records) {
        try {
            jobs.push_back(decode_job(stored.value));
        } catch (const std::exception&) {
            // Commands that name this job report the error.
        }
    }
    return jobs;
}

bool may_use_storage(const job_record& job, const std::string& storage) {
    const auto kept = job.spec.extras.find(storage_extra);
    return kept != job.spec.extras.end() ? kept->second == storage : job.phase != job_phase::running || storage.empty();
}

bool is_ahead_in_queue(const job_record* a, const job_record* b) {
    return std::tie(b->spec.priority, a->submitted_ms, a->spec.id) < std::tie(a->spec.priority, b->submitted_ms, b->spec.id);
}

void job_scheduler::hear(host_report report, time now) {
    host& known = m_hosts[report.daemon];
    // A lower number that persists comes from a restored state directory.
    if (report.boot < known.report.boot && now - known.heard <= time(known.report.lease_ms)) return;
    if (report.boot == known.report.boot && known.report.is_closing && !report.is_closing) return;  // it was overtaken
    known.has_fault = report.labels.erase(fault_label) != 0;
    known.runs_replicas = report.labels.erase(replicas_label) != 0;
    known.report = std::move(report);
    known.heard = now;
}

const attempt_report* job_scheduler::attempt_on(daemon_id daemon, const job_record& job) const {
    const auto found = m_hosts.find(daemon);
    if (found == m_hosts.end()) return nullptr;
    for (const attempt_report& each : found->second.report.attempts) {
        if (each.id == job.spec.id && each.token == job.token) return &each;
    }
    return nullptr;
}

std::vector<job_assignment> job_scheduler::assignments(daemon_id daemon, const record_map& active) const {
    std::vector<job_assignment> all;
    for (const job_record& job : decode_jobs(active)) {
        if (job.phase != job_phase::running) continue;
        for (const job_share& share : job.shares) {
            if (share.daemon != daemon) continue;
            all.push_back({job.spec, job.token, share, job.stopped_by, {}, {}});
            if (job.stopped_by.empty() && job.spec.extras.contains(withdrawn_extra)) all.back().stopped_by = "the scheduler";
            all.back().spec.needs = needs_of_share(job.spec, share);
            if (may_grow(job.spec)) set_growth_types(all.back().spec, growth_types(job));
            if (const attempt_report* const main = attempt_on(job.shares[0].daemon, job)) {
                all.back().main_address = main->main_address;
                all.back().key = main->key;
            }
        }
    }
    return all;
}

std::string job_scheduler::main_address(const job_record& job) const {
    const attempt_report* const main = job.shares.empty() ? nullptr : attempt_on(job.shares[0].daemon, job);
    return main != nullptr ? main->main_address : "";
}

/// Returns an empty text while the main peer may still run.
std::string job_scheduler::why_lost(const job_record& job, time now) const {
    const job_share& share = job.shares[0];
    const auto found = m_hosts.find(share.daemon);
    if (found != m_hosts.end() && found->second.report.boot > share.boot) return "daemon " + share.name + " restarted";
    const attempt_report* const main = attempt_on(share.daemon, job);
    if (main != nullptr && main->state == attempt_report::outcome::lost) return main->reason;
    const time heard = found != m_hosts.end() ? found->second.heard : m_since;
    return now - heard > time(share.lease_ms + share.lease_ms / 4) ? "daemon " + share.name + " stopped answering" : "";
}

/// A start that a daemon has refused for a fault of its own costs the job nothing. The job avoids that daemon for a while, and fails only
/// if it is refused again and again. Returns true if the job is no longer running.
bool job_scheduler::follow_refusals(job_record& job, std::int64_t wall_ms) const {
    for (const job_share& share : job.shares) {
        const attempt_report* const attempt = attempt_on(share.daemon, job);
        if (attempt == nullptr || !attempt->is_refused() || !job.stopped_by.empty()) continue;
        std::string reason = std::string("cannot start on ").append(share.name).append(": ").append(attempt->reason);
        if (is_extra_share(job.spec, share)) {
            note_failed_worker(job, reason);
            continue;
        }
        if (share.first != 0 && job.spec.extras.contains(withdrawn_extra)) continue;
        const std::uint64_t refusals = number_extra(job.spec, refusals_extra) + 1;
        // Workers start after the main peer, which a job without requeues must not start twice.
        if (refusals > max_refusals || (share.first != 0 && job.spec.max_requeues == 0)) {
            finish_job(job, job_phase::failed, 1, std::move(reason), wall_ms);
            return true;
        }
        job.spec.extras[refusals_extra] = std::to_string(refusals);
        job.spec.extras[refused_by_key(share.daemon)] = std::to_string(wall_ms);
        if (share.first != 0) {
            job.spec.extras[withdrawn_extra] = std::move(reason);
            continue;
        }
        job.phase = job_phase::queued;
        job.reason = std::move(reason);
        forget_first_start(job);
        return true;
    }
    return false;
}

bool job_scheduler::would_fit_faulty_daemon(const job_spec& spec) const {
    return std::any_of(m_hosts.begin(), m_hosts.end(), [&spec](const auto& each) {
        const host_report& daemon = each.second.report;
        return each.second.has_fault && host_capacity{&daemon, daemon.capacity, daemon.gpus, 0}.fits(spec);
    });
}

void job_scheduler::follow(job_record& job, time now, std::int64_t wall_ms) const {
    if (job.phase == job_phase::queued) {
        if (!job.stopped_by.empty()) finish_stopped_job(job, wall_ms);
        return;
    }
    const attempt_report* const main = attempt_on(job.shares[0].daemon, job);
    if (main != nullptr && main->state == attempt_report::outcome::exited) return on_main_exit(job, *main, wall_ms);
    if (follow_refusals(job, wall_ms)) return;
    for (const job_share& share : job.shares) {
        const attempt_report* const attempt = attempt_on(share.daemon, job);
        if (attempt == nullptr || attempt->state != attempt_report::outcome::cannot_start) continue;
        std::string reason = std::string("cannot start on ").append(share.name).append(": ").append(attempt->reason);
        if (!is_extra_share(job.spec, share)) return finish_job(job, job_phase::failed, attempt->exit_code, std::move(reason), wall_ms);
        note_failed_worker(job, reason);
    }
    const auto home = m_hosts.find(job.shares[0].daemon);
    if (main == nullptr && home != m_hosts.end() && home->second.report.is_closing && home->second.report.boot == job.shares[0].boot) {
        if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
        job.phase = job_phase::queued;  // it has not started there and never will, so this is no requeue
        return;
    }
    std::string why = why_lost(job, now);
    if (why.empty()) return;
    if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
    if (job.requeues >= job.spec.max_requeues) return finish_job(job, job_phase::failed, 128 + SIGKILL, std::move(why), wall_ms);
    ++job.requeues;
    job.phase = job_phase::queued;
    job.reason = std::move(why);
}

/// A job that waits for capacity keeps its daemons from later jobs that need the same kind of resource, so that it cannot starve.
void job_scheduler::start_queued(std::vector<job_record>& jobs, time now, std::int64_t wall_ms) const {
    constexpr std::int64_t longest_backoff_ms = restart_backoff.max / time(1);
    std::vector<host_capacity> empty;
    for (const auto& [id, each] : m_hosts) {
        if (takes_jobs(each, now)) empty.push_back({&each.report, each.report.capacity, each.report.gpus, 0});
    }
    std::vector<host_capacity> hosts = empty;
    std::vector<job_record*> queue;
    for (job_record& job : jobs) {
        if (job.phase == job_phase::running) reserve_shares(hosts, job);
        const bool backs_off = job.not_before_ms > wall_ms && job.not_before_ms - wall_ms <= longest_backoff_ms;
        if (job.phase == job_phase::queued && !backs_off) queue.push_back(&job);
    }
    std::sort(queue.begin(), queue.end(), is_ahead_in_queue);
    const auto runs_no_replicas = [this](const host_capacity& each) { return !m_hosts.at(each.host->daemon).runs_replicas; };
    for (job_record* const job : queue) {
        std::vector<host_capacity> open;
        const bool was_refused = expire_refusals(job->spec, wall_ms);
        std::copy_if(hosts.begin(), hosts.end(), std::back_inserter(open), [job, was_refused](const host_capacity& each) {
            if (was_refused && job->spec.extras.contains(refused_by_key(each.host->daemon))) return false;
            return each.fits(job->spec) && job_ahead_on(each, job->spec) == nullptr;
        });
        // A daemon that is too old for replicas would also ignore volumes, and discard what the job writes.
        const auto is_volume = [](const auto& extra) { return extra.first.starts_with("volume/"); };
        if (is_replica_id(job->spec.id) || std::any_of(job->spec.extras.begin(), job->spec.extras.end(), is_volume))
            std::erase_if(open, runs_no_replicas);
        if (is_replica_id(job->spec.id)) note_crowding(open, job->spec, jobs);
        std::vector<job_share> shares = place_job(open, *job);
        if (shares.empty() && was_refused) continue;  // its reason says so
        if (shares.empty() && types_for(*job).empty() && would_fit_faulty_daemon(job->spec) && place_job(empty, *job).empty()) {
            job->reason = "waits for a daemon without a fault; see peerd state";
        } else if (shares.empty() && !could_ever_run(job->spec, m_wishes.types, now)) {
            job->reason = cannot_run_reason + describe_needs(job->spec) + ", even when idle";
            if (!m_wishes.types.empty())
                job->reason += types_for(*job).empty() ? ", and no node type suits it" : ", and max allows too few nodes";
        } else if (shares.empty() && types_for(*job).empty() && place_job(empty, *job).empty()) {
            job->reason = job->spec.extras.contains(storage_extra)
                              ? "waits for daemons with the --storage that it started with; see peerd state"
                              : "waits for enough daemons with the same --storage; see peerd state";
        } else if (shares.empty()) {
            const job_record* const ahead = keep_hosts_for(*job, hosts, empty);
            job->reason = ahead != nullptr ? "waits behind job " + ahead->spec.id : describe_wait(job->spec, types_for(*job));
        } else {
            assert_valid_start(*job, shares, jobs);
            for (const job_share& share : shares) COVEY_ASSERT(takes_jobs(m_hosts.at(share.daemon), now));
            job->phase = job_phase::running;
            note_job_history(*job, m_hosts.at(shares[0].daemon).report);
            job->shares = std::move(shares);
            // The clock keeps tokens growing when an id is used again after its record is gone.
            job->token = std::max(job->token + 1, static_cast<std::uint64_t>(std::max<std::int64_t>(wall_ms, 0)));
            job->started_ms = wall_ms;
            job->reason.clear();
            job->spec.extras.erase(withdrawn_extra);
            forget_failed_workers(job->spec);
            reserve_shares(hosts, *job);
        }
    }
    std::erase_if(hosts, runs_no_replicas);
    mark_crowded_replicas(jobs, hosts, wall_ms);
}

job_scheduler::decision job_scheduler::plan(const record_map& active, time now, std::int64_t wall_ms) const {
    std::vector<job_record> jobs = decode_jobs(active);
    for (job_record& job : jobs) follow(job, now, wall_ms);
    for (job_record& job : jobs) {
        if (may_grow(job.spec)) remove_ended_workers(job, now);
    }
    start_queued(jobs, now, wall_ms);
    add_extra_workers(jobs, now);
    decision decided;
    for (job_record& job : jobs) {
        meter(job, now, wall_ms);
        const std::string key = active_jobs_prefix + job.spec.id;
        const record& stored = active.at(key);
        std::string value = encode_job(job);
        if (job.has_ended()) {
            decided.writes.push_back({key, stored.version, std::nullopt});
            if (is_replica_id(job.spec.id)) continue;
            decided.writes.push_back({ended_jobs_prefix + job.spec.id, 0, std::move(value)});
            decided.has_ended_jobs = true;
        } else if (value != stored.value) {
            decided.writes.push_back({key, stored.version, std::move(value)});
        }
    }
    return decided;
}

}  // namespace peerd
