// The part of job_scheduler that starts queued jobs, or says why they wait.
#include <peerd/jobs/fair_shares.hpp>
#include <peerd/jobs/job_scheduler.hpp>

#include <peerd/jobs/backfill.hpp>
#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_placement.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/volume_queue.hpp>

#include <covey/util/assert.hpp>

#include <algorithm>
#include <cstdlib>
#include <iterator>
#include <tuple>

namespace peerd {

namespace {

constexpr std::int64_t refusal_pause_ms = 30'000;

/// Call it before the job's shares are replaced by those of a start whose main peer is on `main`.
void note_job_history(job_record& job, const host_report& main) {
    job_history& history = job.spec.settings.history;
    const bool had_default = !job.shares.empty() && !history.storage && !is_replica_id(job.spec.id);
    if (had_default && !history.left_storage) history.left_storage = name_default_storage(job.shares[0].name, job.shares[0].daemon);
    if (main.storage.empty() && history.left_storage == name_default_storage(main.name, main.daemon)) history.left_storage.reset();
    if (!main.storage.empty()) history.storage = main.storage;
    for (const job_share& share : job.shares) note_earlier_daemon(job.spec, share);
}

/// The tasks of an array have one durable location, so a default storage serves only the batches on the first daemon.
void note_array_storage(job_history& history, const host_report& daemon) {
    if (daemon.storage.empty() && !history.left_storage) history.left_storage = name_default_storage(daemon.name, daemon.daemon);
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
    if (ranks_per_host_of(spec) != 0) add("ranks_per_host", std::to_string(ranks_per_host_of(spec)));
    return text;
}

std::string describe_wait(const job_spec& spec, const std::string& node_types) {
    return (node_types.empty() ? "waits for capacity" : make_reason(reason_kind::waits_for_node, node_types)) + " for " +
           describe_needs(spec);
}

bool is_lasting_replica(const job_record& job) {
    return is_replica_id(job.spec.id) && job.phase == job_phase::running && who_stops(job).empty();
}

/// Forgets the refusals whose pause is over, also by a clock that was set back. Returns true if some remain.
bool expire_refusals(job_progress& progress, std::int64_t wall_ms) {
    const auto is_over = [wall_ms](const auto& each) {
        return std::abs(wall_ms - static_cast<std::int64_t>(each.second)) >= refusal_pause_ms;
    };
    std::erase_if(progress.refused_at_ms, is_over);
    return !progress.refused_at_ms.empty();
}

// ---- Jobs that may be waiting for the jobs that they have submitted

/// Returns the running jobs and batches that have a waiting descendant. The queue must not count on their end before that has run.
std::vector<job_record> find_waiting_parents(const std::vector<job_record>& jobs) {
    std::set<std::string> ids;
    for (const job_record& each : jobs) {
        const job_settings& settings = each.spec.settings;
        if (each.phase != job_phase::queued || settings.ancestors.empty()) continue;
        if (!is_array(each.spec) || startable_tasks(each) != 0 || !settings.array.held_tasks.value_or("").empty())
            ids.insert(settings.ancestors.begin(), settings.ancestors.end());
    }
    std::vector<job_record> parents;
    for (const job_record& each : jobs) {
        if (!ids.empty() && each.phase == job_phase::running && each.stopped_by.empty() && ids.contains(array_of_batch(each.spec.id)))
            parents.push_back(each);
    }
    return parents;
}

/// Returns true if the job fits its owner's quota beside those.
bool fits_quota_beside(const job_spec& spec, const quota& limits, const std::vector<job_record>& parents) {
    if (limits.is_unlimited()) return true;
    return limits.room_for(spec.needs, fair_queue(parents, {}, 0).held_by_owner(spec)) >= spec.peers;
}

/// Returns how the reason of a job ends that cannot start while those run.
std::string describe_waiting_parents(const job_spec& spec, const std::vector<job_record>& parents) {
    const std::vector<std::string>& own = spec.settings.ancestors;
    const auto is_parent = [&parents](const std::string& id) {
        return std::ranges::any_of(parents, [&id](const job_record& each) { return array_of_batch(each.spec.id) == id; });
    };
    const auto nearest = std::find_if(own.rbegin(), own.rend(), is_parent);
    if (nearest == own.rend()) return "; jobs hold that which may be waiting for jobs that they have submitted";
    return "; it cannot start while job " + *nearest + " runs, which has submitted it, so stop one of them if that waits for it";
}

// ---- The idle replicas that give their GPUs to waiting jobs and replicas
//
// An app's controller writes replica_settings::spare. The scheduler answers with `is_wanted`, and the controller stops that replica unless
// a request has come meanwhile.

using daemon_filter = std::function<bool(const job_record&, const host_capacity&)>;

/// What the daemons have left, and what each owner holds, beside some jobs.
struct occupancy {
    std::vector<host_capacity> hosts;
    fair_queue owners{{}, {}, 0};

    void add(const job_record& job) {
        reserve_shares(hosts, job);
        owners.charge(job, 0);
    }
};

class replica_chooser {
public:
    replica_chooser(std::vector<job_record>& jobs, const std::vector<host_capacity>& idle, const quota_table& quotas,
                    const daemon_filter& may_use)
        : m_idle(idle), m_quotas(quotas), m_may_use(may_use), m_staying{idle} {
        for (job_record& job : jobs) {
            const bool is_leaving = is_replica_id(job.spec.id) && !who_stops(job).empty();
            if (job.phase != job_phase::running || is_leaving) continue;
            is_replica_id(job.spec.id) && job.spec.settings.replica.spare ? m_spare.push_back(&job) : m_staying.add(job);
        }
    }

    void make_room_for(const job_record& job) {
        std::set<const job_record*> leaving;
        if (place(job, leaving).empty()) leaving = candidates_for(job);
        job_record started = job;
        started.shares = place(job, leaving);
        if (started.shares.empty()) return;
        for (const job_record* const each : m_spare) {
            if (leaving.erase(each) != 0 && place(job, leaving).empty()) leaving.insert(each);
        }
        started.shares = place(job, leaving);
        m_staying.add(started);
        for (job_record* const each : m_spare) {
            if (!leaving.contains(each)) continue;
            each->spec.settings.replica.is_wanted = true;
            ++m_taken[app_of_replica(each->spec.id)];
        }
        std::erase_if(m_spare, [&leaving](const job_record* each) { return leaving.contains(each); });
    }

private:
    /// Returns as many of each app as it can spare, first those on daemons that suit the job. Others only count against a quota.
    std::set<const job_record*> candidates_for(const job_record& job) const {
        std::set<daemon_id> suitable;
        for (const host_capacity& each : m_idle) {
            if (m_may_use(job, each)) suitable.insert(each.host->daemon);
        }
        std::vector<job_record*> ordered = m_spare;
        const auto rank = [&](const job_record* each) {
            return std::tuple(!suitable.contains(each->shares[0].daemon), each->shares[0].daemon, each);
        };
        std::sort(ordered.begin(), ordered.end(), [&](const job_record* a, const job_record* b) { return rank(a) < rank(b); });
        std::set<const job_record*> found;
        std::map<std::string_view, std::uint64_t> taken = m_taken;
        for (const job_record* const each : ordered) {
            if (taken[app_of_replica(each->spec.id)]++ < each->spec.settings.replica.spare.value_or(0)) found.insert(each);
        }
        return found;
    }

    std::vector<job_share> place(const job_record& job, const std::set<const job_record*>& leaving) const {
        occupancy then = m_staying;
        for (const job_record* const each : m_spare) {
            if (!leaving.contains(each)) then.add(*each);
        }
        if (quota_of(m_quotas, job.spec).room_for(job.spec.needs, then.owners.held_by_owner(job.spec)) < job.spec.peers) return {};
        std::erase_if(then.hosts, [&](const host_capacity& each) { return !m_may_use(job, each); });
        return place_job(then.hosts, job);
    }

    const std::vector<host_capacity>& m_idle;
    const quota_table& m_quotas;
    const daemon_filter& m_may_use;
    occupancy m_staying;
    std::vector<job_record*> m_spare;
    std::map<std::string_view, std::uint64_t> m_taken;  // by app
};

/// Marks only replicas without which a job cannot start, and none for a job that would still wait.
/// `waiting`: those of `jobs` that have found no place, in the order of the queue. `idle`: the daemons without their jobs.
void mark_wanted_replicas(std::vector<job_record>& jobs, const std::vector<const job_record*>& waiting,
                          const std::vector<host_capacity>& idle, const quota_table& quotas, const daemon_filter& may_use) {
    constexpr std::size_t max_jobs_of_owner = 16;  // in one round
    bool has_spare = false;
    for (job_record& job : jobs) {
        job.spec.settings.replica.is_wanted = false;
        has_spare = has_spare || (job.phase == job_phase::running && is_replica_id(job.spec.id) && job.spec.settings.replica.spare);
    }
    if (!has_spare || waiting.empty()) return;
    replica_chooser chooser(jobs, idle, quotas, may_use);
    std::map<std::string, std::size_t> tried;
    for (const job_record* const job : waiting) {
        if (job->spec.needs.gpus == 0 || job->spec.settings.replica.spare || kind_of_reason(*job) == reason_kind::fits_nowhere) continue;
        if (tried[owner_of(job->spec)]++ < max_jobs_of_owner) chooser.make_room_for(*job);
    }
}

}  // namespace

struct job_scheduler::placement_round {
    std::vector<job_record>& jobs;
    time now;
    std::int64_t wall_ms;
    fair_queue queue;
    volume_queue& volumes;
    std::vector<host_capacity> idle{}, hosts{};  ///< the same daemons, without and with what runs there
    std::optional<backfill> earlier{};
    std::optional<std::map<daemon_id, host_load>> beside_apps{};  ///< empty without apps
    std::vector<job_record> parents = find_waiting_parents(jobs);
    std::optional<std::vector<host_capacity>> beside_parents{};  ///< and apps
};

host_capacity job_scheduler::capacity_beside_loans(const host& daemon) {
    host_capacity left{&daemon.report, daemon.report.capacity, daemon.report.gpus, 0};
    left.take({.cpus = daemon.report.lent.cpus, .custom = {}});
    for (const std::string& gpu : daemon.report.lent.gpus) std::erase(left.gpus, gpu);
    return left;
}

bool job_scheduler::would_fit_faulty_daemon(const job_spec& spec) const {
    return std::any_of(m_hosts.begin(), m_hosts.end(), [&spec](const auto& each) {
        const host_report& daemon = each.second.report;
        return daemon.has_fault && host_capacity{&daemon, daemon.capacity, daemon.gpus, 0}.fits(spec);
    });
}

bool job_scheduler::may_use(const job_record& job, const host_capacity& daemon) const {
    const job_spec& spec = job.spec;
    if (spec.settings.progress.attached_to.value_or(daemon.host->daemon) != daemon.host->daemon) return false;
    if (!daemon.host->confines && !owner_in(spec.id).empty()) return false;
    return !spec.settings.progress.refused_at_ms.contains(daemon.host->daemon) && daemon.fits(spec);
}

bool job_scheduler::is_blocked_by_apps(const job_spec& spec, placement_round& round) const {
    if (!round.beside_apps) {
        std::vector<job_record> replicas;
        std::ranges::copy_if(round.jobs, std::back_inserter(replicas), is_lasting_replica);
        round.beside_apps = replicas.empty() ? std::map<daemon_id, host_load>() : host_loads(replicas, round.now);
    }
    return !round.beside_apps->empty() && !could_run_beside(spec, *round.beside_apps, round.now);
}

/// Such a job must not hold back their descendants. New nodes do not count, because they may never come.
bool job_scheduler::is_blocked_by_parents(const job_record& job, placement_round& round) const {
    if (round.parents.empty()) return false;
    if (!round.beside_parents) {
        round.beside_parents = round.idle;
        for (const job_record& each : round.parents) reserve_shares(*round.beside_parents, each);
        for (const job_record& each : round.jobs) {
            if (is_lasting_replica(each)) reserve_shares(*round.beside_parents, each);
        }
    }
    std::vector<host_capacity> open = *round.beside_parents;
    std::erase_if(open, [&](const host_capacity& each) { return !may_use(job, each); });
    return place_job(open, job).empty() && !place_job(round.idle, job).empty();
}

void job_scheduler::hold_back_others(const job_record& job, bool is_held_by_quota, placement_round& round) const {
    const bool may_get_nodes = !types_for(job).empty() && could_ever_run(job.spec, m_wishes.types, round.now);
    round.earlier->add_waiting(job, {is_held_by_quota, may_get_nodes},
                               [&](const host_capacity& each) { return may_use(job, each) && may_use_storage(job, each.host->storage); });
}

/// Returns no shares if it must wait, and then sets its reason.
std::vector<job_share> job_scheduler::place(job_record& job, placement_round& round) const {
    job_spec& spec = job.spec;
    const bool was_refused = expire_refusals(spec.settings.progress, round.wall_ms);
    const setting journal = spec.settings.history.storage ? setting() : spec.settings.history.journal_daemon;
    if (journal && std::ranges::none_of(round.idle, [&journal](const host_capacity& each) { return each.host->daemon == *journal; })) {
        round.volumes.withdraw(job);
        job.reason = make_reason(reason_kind::held, "until daemon " + daemons_used_by(job)[std::to_string(*journal)] +
                                                        " takes jobs, which has its journal; if that is lost for good, use another --id");
        return {};
    }
    const quota limits = quota_of(m_quotas, spec);
    std::uint64_t allowed = limits.room_for(spec.needs, round.queue.held_by_owner(spec));
    const job_record* ahead = allowed < spec.peers ? nullptr : round.earlier->limit_quota(spec, allowed);
    if (allowed < spec.peers) {
        round.volumes.withdraw(job);
        job.reason = make_reason(reason_kind::held, "by the quota of " + owner_of(spec) + ": " + limits.text());
        if (ahead != nullptr) job.reason += "; job " + ahead->spec.id + " is ahead";
        if (limits.room_for(spec.needs, {}) < spec.peers || is_blocked_by_apps(spec, round)) return {};
        if (!fits_quota_beside(spec, limits, round.parents) || is_blocked_by_parents(job, round)) {
            job.reason += describe_waiting_parents(spec, round.parents);
        } else {
            hold_back_others(job, true, round);
        }
        return {};
    }
    const volume_queue::answer of_volumes = round.volumes.judge(job);
    if (of_volumes == volume_queue::answer::held) return {};
    std::vector<host_capacity> open;
    if (of_volumes == volume_queue::answer::may_start)
        std::ranges::copy_if(round.hosts, std::back_inserter(open), [&](const host_capacity& each) { return may_use(job, each); });
    if (const setting& gateway = spec.settings.replica.gateway) {
        const auto is_other = [&gateway](const host_capacity& each) { return each.host->daemon != *gateway; };
        const bool may_report = !m_hosts.contains(*gateway) && round.now - m_since < first_reports_time;
        if (may_report || !std::ranges::all_of(open, is_other)) std::erase_if(open, is_other);
    }
    ahead = round.earlier->limit_hosts(spec, open);
    if (is_replica_id(spec.id)) note_crowding(open, spec, round.jobs);
    const std::optional<rank_range> ranks = spec.settings.ranks;
    if (ranks) spec.settings.ranks = {ranks->min, static_cast<unsigned>(std::min<std::uint64_t>(ranks->max, allowed))};
    std::vector<job_share> shares = place_writer(open, job);
    const bool is_small = !shares.empty() && count_peers(shares) < rank_range_of(spec).max;
    spec.settings.ranks = ranks;
    if (journal && !shares.empty() && shares[0].daemon != *journal) shares.clear();
    if (shares.empty() && was_refused && kind_of_reason(job) == reason_kind::cannot_start) return {};
    if (is_small && round.now - m_since < first_reports_time) shares.clear();  // more daemons may be about to report
    if (!shares.empty()) return shares;
    job.reason = explain_wait(job, ahead, round);
    if (const setting& daemon = spec.settings.progress.attached_to;
        daemon && kind_of_reason(job) == reason_kind::other && !waits_for_apps(job))
        job.reason += " on daemon " + m_hosts.at(*daemon).report.name + ", to which its volumes are attached";
    return {};
}

/// A job that waits for capacity also holds back the later jobs that would delay it. `ahead`: a job that holds this one back, or null.
std::string job_scheduler::explain_wait(const job_record& job, const job_record* ahead, placement_round& round) const {
    const std::string types = types_for(job);
    const bool has_no_place = types.empty() && place_job(round.idle, job).empty();
    if (has_no_place && would_fit_faulty_daemon(job.spec)) return "waits for a daemon without a fault; see peerd state";
    if (!could_ever_run(job.spec, m_wishes.types, round.now)) {
        const char* const of_nodes = m_wishes.types.empty() ? ""
                                     : types.empty()        ? ", and no node type suits it"
                                                            : ", and max allows too few nodes";
        return make_reason(reason_kind::fits_nowhere, describe_needs(job.spec) + ", even when idle" + of_nodes);
    }
    if (has_no_place) {
        std::vector<host_capacity> whole;
        whole.reserve(round.idle.size());
        for (const host_capacity& each : round.idle) whole.push_back({each.host, each.host->capacity, each.host->gpus, 0});
        if (!place_job(whole, job).empty()) return describe_wait(job.spec, types) + ", which jobs of `peerd run` hold";
        return job.spec.settings.history.storage ? "waits for daemons with the --storage that it started with; see peerd state"
                                                 : "waits for enough daemons with the same --storage; see peerd state";
    }
    std::vector<host_capacity> usable = round.idle;
    if (!owner_in(job.spec.id).empty()) {
        std::erase_if(usable, [](const host_capacity& each) { return !each.host->confines; });
        if (types.empty() && place_job(usable, job).empty()) return "waits for daemons that can isolate the jobs of users; see peerd state";
    }
    if (is_blocked_by_apps(job.spec, round)) return describe_wait(job.spec, types).append(blocked_by_apps);
    if (is_blocked_by_parents(job, round)) return describe_wait(job.spec, types) + describe_waiting_parents(job.spec, round.parents);
    hold_back_others(job, false, round);
    const job_record* const competitor = keep_hosts_for(job, round.hosts, usable);
    if (ahead == nullptr) ahead = competitor;
    return ahead != nullptr ? make_reason(reason_kind::behind_job, ahead->spec.id) : describe_wait(job.spec, types);
}

void job_scheduler::start(job_record& job, std::vector<job_share> shares, placement_round& round) const {
    assert_valid_start(job, shares, round.jobs);
    double nodes = 0;
    for (const job_share& share : shares) {
        const host& daemon = m_hosts.at(share.daemon);
        COVEY_ASSERT(takes_jobs(daemon, round.now) && (daemon.report.confines || owner_in(job.spec.id).empty()));
        nodes += part_of_node(job.spec.needs, share.count, daemon.report.capacity, daemon.report.gpus.size());
    }
    job.phase = job_phase::running;
    note_job_history(job, m_hosts.at(shares[0].daemon).report);
    job.spec.peers = count_peers(shares);
    job.shares = std::move(shares);
    // The clock keeps tokens growing when an id is used again after its record is gone.
    job.token = std::max({job.token + 1, static_cast<std::uint64_t>(std::max<std::int64_t>(round.wall_ms, 0)), round.volumes.min_token()});
    job.started_ms = round.wall_ms;
    if (!is_replica_id(job.spec.id) && job.spec.settings.volumes.empty()) m_untold[job.spec.id] = job.token;
    job.reason.clear();
    job.spec.settings.progress.withdrawn.reset();
    job.spec.settings.progress.failed_workers.reset();
    reserve_shares(round.hosts, job);
    round.earlier->add_started(job);
    round.queue.charge(job, nodes);
}

void job_scheduler::start_queued(std::vector<job_record>& jobs, volume_queue& volumes, time now, std::int64_t wall_ms) const {
    constexpr std::int64_t longest_backoff_ms = restart_backoff.max / time(1);
    placement_round round{jobs, now, wall_ms, fair_queue(jobs, m_ended, wall_ms), volumes};
    for (const auto& [id, each] : m_hosts) {
        if (takes_jobs(each, now)) round.idle.push_back(capacity_beside_loans(each));
    }
    round.hosts = round.idle;
    round.earlier.emplace(round.idle, jobs, m_quotas, wall_ms);
    const auto state_of = [this, now](daemon_id daemon) {
        const auto found = m_hosts.find(daemon);
        if (found == m_hosts.end() || !is_answering(found->second, now)) return daemon_oracle::state::silent;
        return takes_jobs(found->second, now) ? daemon_oracle::state::open : daemon_oracle::state::leaving;
    };
    const auto is_preparing = [this](const job_record& job) {
        const attempt_report* const attempt = attempt_on(job.shares[0].daemon, job);
        return attempt == nullptr || attempt->reason == attempt_report::preparing;
    };
    volumes.begin(jobs, {&round.idle, state_of, [this](const auto& job, const auto& each) { return may_use(job, each); }, is_preparing});
    for (job_record& job : jobs) {
        if (job.phase == job_phase::running) reserve_shares(round.hosts, job);
        const bool backs_off = job.not_before_ms > wall_ms && job.not_before_ms - wall_ms <= longest_backoff_ms;
        if (job.phase == job_phase::queued && !backs_off && job.spec.settings.after.empty()) round.queue.push(job);
    }
    std::vector<const job_record*> waiting;
    while (job_record* const job = round.queue.pop()) {
        if (!job->stopped_by.empty()) continue;  // a replica that an earlier job of this round has stopped for its volume
        if (is_array(job->spec) && (startable_tasks(*job) == 0 || jobs.size() == jobs.capacity())) continue;
        std::vector<job_share> shares = place(*job, round);
        if (shares.empty()) {
            if (!job->has_ended() && !waits_for_volume(*job)) waiting.push_back(job);
            continue;
        }
        if (!is_array(job->spec)) {
            start(*job, std::move(shares), round);
            volumes.add_started(*job, *job);
            continue;
        }
        note_array_storage(job->spec.settings.history, m_hosts.at(shares[0].daemon).report);
        job_record& batch = jobs.emplace_back(make_batch(*job));
        note_earlier_daemon(job->spec, shares[0]);
        start(batch, std::move(shares), round);
        volumes.add_started(batch, *job);
        job->spec.settings.history.storage = batch.spec.settings.history.storage;
        job->token = batch.token;
        if (job->started_ms == 0) job->started_ms = wall_ms;
        clear_array_reason(*job);
        round.queue.push(*job);
    }
    mark_wanted_replicas(jobs, waiting, round.idle, m_quotas, [this](const auto& job, const auto& each) { return may_use(job, each); });
    mark_crowded_replicas(jobs, round.hosts, wall_ms);
}

}  // namespace peerd
