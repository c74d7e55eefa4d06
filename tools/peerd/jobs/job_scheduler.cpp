#include <peerd/jobs/job_scheduler.hpp>

#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_placement.hpp>
#include <peerd/jobs/job_ranks.hpp>

#include <covey/util/assert.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <exception>
#include <iterator>
#include <optional>
#include <tuple>

namespace peerd {

namespace {

constexpr covey::util::backoff restart_backoff{std::chrono::milliseconds(250), std::chrono::seconds(32)};

constexpr std::uint64_t max_refusals = 20;
constexpr std::int64_t refusal_pause_ms = 30'000;

/// Call it before the job's shares are replaced by those of a start whose main peer is on `main`.
void note_job_history(job_record& job, const host_report& main) {
    job_history& history = job.spec.settings.history;
    history.left_storage.reset();
    const bool had_default = !job.shares.empty() && !history.storage;
    if (had_default && (job.shares[0].daemon != main.daemon || !main.storage.empty())) history.left_storage = job.shares[0].name;
    if (!main.storage.empty()) history.storage = main.storage;
    for (const job_share& share : job.shares) note_earlier_daemon(job.spec, share);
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

void finish_job(job_record& job, job_phase phase, int exit_code, std::string reason, std::int64_t wall_ms) {
    job.phase = phase;
    job.exit_code = exit_code;
    job.reason = std::move(reason);
    job.ended_ms = wall_ms;
}

void finish_stopped_job(job_record& job, std::int64_t wall_ms) {
    finish_job(job, job_phase::stopped, 128 + SIGTERM, "stopped by " + job.stopped_by, wall_ms);
}

std::string cannot_start_reason(const job_share& share, const std::string& cause) {
    return make_reason(reason_kind::cannot_start, share.name + ": " + cause);
}

/// Forgets the refusals whose pause is over, also by a clock that was set back. Returns true if some remain.
bool expire_refusals(job_progress& progress, std::int64_t wall_ms) {
    const auto is_over = [wall_ms](const auto& each) {
        return std::abs(wall_ms - static_cast<std::int64_t>(each.second)) >= refusal_pause_ms;
    };
    std::erase_if(progress.refused_at_ms, is_over);
    return !progress.refused_at_ms.empty();
}

/// A first start that was refused leaves no storage that the job would be tied to.
void forget_first_start(job_record& job) {
    if (!job.spec.settings.history.daemons.empty()) return;
    job.shares.clear();
    job.spec.settings.history.storage.reset();
}

/// Counts a refusal. Returns false if that has failed the job.
bool note_refusal(job_record& job, const job_share& share, const std::string& reason, std::int64_t wall_ms) {
    job_progress& progress = job.spec.settings.progress;
    const std::uint64_t refusals = progress.refusals.value_or(0) + 1;
    // Workers start after the main peer, which a job without requeues must not start twice.
    if (refusals > max_refusals || (share.first != 0 && job.spec.max_requeues == 0)) {
        finish_job(job, job_phase::failed, 1, reason, wall_ms);
        return false;
    }
    progress.refusals = refusals;
    progress.refused_at_ms[share.daemon] = static_cast<std::uint64_t>(wall_ms);
    return true;
}

void requeue(job_record& job, std::string why, std::int64_t wall_ms) {
    if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
    if (job.requeues >= job.spec.max_requeues) return finish_job(job, job_phase::failed, 128 + SIGKILL, std::move(why), wall_ms);
    ++job.requeues;
    job.phase = job_phase::queued;
    job.reason = std::move(why);
}

/// Why a start of ranks ends. The lowest counts, because it may have caused the others.
struct rank_trouble {
    enum class kind { cannot_start, refused, lost, failed };

    kind what;
    const job_share* share;
    attempt_report report;

    bool operator<(const rank_trouble& other) const {
        return std::pair(what, report.failure_time()) < std::pair(other.what, other.report.failure_time());
    }
};

void on_main_exit(job_record& job, const attempt_report& main, std::int64_t wall_ms) {
    if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
    job_progress& progress = job.spec.settings.progress;
    if (const auto withdrawn = std::exchange(progress.withdrawn, std::nullopt)) {
        job.phase = job_phase::queued;
        job.reason = *withdrawn;
        return;
    }
    progress.refusals.reset();
    if (main.exit_code == 0) return finish_job(job, job_phase::succeeded, 0, "", wall_ms);
    if (main.exit_code == suspended_exit_code) return finish_job(job, job_phase::suspended, main.exit_code, main.reason, wall_ms);
    if (has_ranks(job.spec) && !progress.first_failure) progress.first_failure = main.reason;
    std::string reason = main.reason;
    if (progress.first_failure && *progress.first_failure != reason) reason += "; at first, " + *progress.first_failure;
    if (job.restarts >= job.spec.max_restarts || (has_ranks(job.spec) && !may_succeed_after_restart(main.exit_code)))
        return finish_job(job, job_phase::failed, main.exit_code, std::move(reason), wall_ms);
    job.phase = job_phase::queued;
    job.reason = "restarting after " + main.reason;
    job.not_before_ms = wall_ms + restart_backoff.at(job.restarts++) / std::chrono::milliseconds(1);
}

/// Call it when no rank runs any more.
void end_rank_start(job_record& job, const std::optional<rank_trouble>& trouble, std::int64_t wall_ms) {
    using kind = rank_trouble::kind;
    const auto withdrawn = std::exchange(job.spec.settings.progress.withdrawn, std::nullopt);
    const auto has_finished = [&job](const job_share& each) { return find_finished_share(job.spec, each) != nullptr; };
    const bool has_succeeded = std::all_of(job.shares.begin(), job.shares.end(), has_finished);
    job.spec.settings.progress.finished_shares.clear();
    if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
    if (has_succeeded) return on_main_exit(job, {}, wall_ms);
    if (!trouble) return requeue(job, withdrawn.value_or(""), wall_ms);  // a daemon that was silent has come back
    const attempt_report& cause = trouble->report;
    if (trouble->what == kind::cannot_start) return finish_job(job, job_phase::failed, cause.exit_code, cause.reason, wall_ms);
    if (trouble->what == kind::lost) return requeue(job, cause.reason, wall_ms);
    if (trouble->what == kind::failed) return on_main_exit(job, cause, wall_ms);
    if (!note_refusal(job, *trouble->share, cause.reason, wall_ms)) return;
    job.phase = job_phase::queued;
    job.reason = cause.reason;
    if (trouble->share->first == 0) forget_first_start(job);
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
    const std::optional<std::string>& kept = job.spec.settings.history.storage;
    return kept ? *kept == storage : job.phase != job_phase::running || storage.empty();
}

std::string who_stops(const job_record& job) {
    return job.stopped_by.empty() && job.spec.settings.progress.withdrawn ? "the scheduler" : job.stopped_by;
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
    known.runs_ranks = report.labels.erase(ranks_label) != 0;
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
            all.push_back({job.spec, job.token, share, who_stops(job), main_address(job), {}});
            all.back().spec.needs = needs_of_share(job.spec, share);
            if (may_grow(job.spec)) all.back().spec.settings.progress.growth_types = growth_types(job);
            if (has_ranks(job.spec)) {
                const rank_start start{job.spec.id, job.restarts + job.requeues, job.spec.max_restarts};
                const auto index = static_cast<unsigned>(&share - job.shares.data());
                for (std::string& each : host_variables(start, job.spec.peers, index, static_cast<unsigned>(job.shares.size())))
                    all.back().spec.environment.push_back(std::move(each));
            } else if (const attempt_report* const main = attempt_on(job.shares[0].daemon, job)) {
                all.back().key = main->key;
            }
        }
    }
    return all;
}

std::string job_scheduler::main_address(const job_record& job) const {
    if (job.shares.empty()) return "";
    if (const std::string* const kept = find_finished_share(job.spec, job.shares[0])) return *kept;
    const attempt_report* const main = attempt_on(job.shares[0].daemon, job);
    return main != nullptr ? main->main_address : "";
}

/// Returns an empty text while the share may still run.
std::string job_scheduler::why_lost(const job_record& job, const job_share& share, time now) const {
    const auto found = m_hosts.find(share.daemon);
    if (found != m_hosts.end() && found->second.report.boot > share.boot) return "daemon " + share.name + " restarted";
    const attempt_report* const attempt = attempt_on(share.daemon, job);
    if (attempt != nullptr && attempt->state == attempt_report::outcome::lost) return attempt->reason;
    const time heard = found != m_hosts.end() ? found->second.heard : m_since;
    return now - heard > time(share.lease_ms + share.lease_ms / 4) ? "daemon " + share.name + " stopped answering" : "";
}

bool job_scheduler::will_never_start(const job_record& job, const job_share& share) const {
    const auto found = m_hosts.find(share.daemon);
    return found != m_hosts.end() && found->second.report.is_closing && found->second.report.boot == share.boot &&
           attempt_on(share.daemon, job) == nullptr;
}

/// The first trouble withdraws the job from all its daemons. The cause is chosen only when all ranks have ended, because the failures that
/// a lost host causes are known before its loss.
void job_scheduler::follow_ranks(job_record& job, time now, std::int64_t wall_ms) const {
    using outcome = attempt_report::outcome;
    using kind = rank_trouble::kind;
    std::optional<rank_trouble> first;
    bool is_over = true;
    for (const job_share& share : job.shares) {
        if (find_finished_share(job.spec, share) != nullptr) continue;
        const attempt_report* const known = attempt_on(share.daemon, job);
        rank_trouble here{kind::failed, &share, known != nullptr ? *known : attempt_report()};
        attempt_report& report = here.report;
        if (report.state == outcome::running) {
            std::string why = will_never_start(job, share) ? "daemon " + share.name + " shut down" : why_lost(job, share, now);
            if (!why.empty()) report = {{}, 0, outcome::lost, 0, std::move(why), {}, {}};
        }
        is_over = is_over && report.state != outcome::running;
        if (report.state == outcome::cannot_start || report.is_refused()) {
            here.what = report.is_refused() ? kind::refused : kind::cannot_start;
            report.reason = cannot_start_reason(share, report.reason);
        } else if (report.state == outcome::lost) {
            here.what = kind::lost;
        } else if (report.exit_code == 0) {
            if (report.state == outcome::exited) job.spec.settings.progress.finished_shares[share.first] = report.main_address;
            continue;
        } else if (report.failure_time() == INT64_MAX && !who_stops(job).empty()) {
            continue;  // it has ended on request
        }
        if (!first || here < *first) first = std::move(here);
    }
    if (is_over) return end_rank_start(job, first, wall_ms);
    if (first && !job.spec.settings.progress.withdrawn) job.spec.settings.progress.withdrawn = first->report.reason;
}

/// A start that a daemon has refused for a fault of its own costs the job nothing. The job avoids that daemon for a while, and fails only
/// if it is refused again and again. Returns true if the job is no longer running.
bool job_scheduler::follow_refusals(job_record& job, std::int64_t wall_ms) const {
    for (const job_share& share : job.shares) {
        const attempt_report* const attempt = attempt_on(share.daemon, job);
        if (attempt == nullptr || !attempt->is_refused() || !job.stopped_by.empty()) continue;
        std::string reason = cannot_start_reason(share, attempt->reason);
        if (is_extra_share(job.spec, share)) {
            note_failed_worker(job, reason);
            continue;
        }
        if (share.first != 0 && job.spec.settings.progress.withdrawn) continue;
        if (!note_refusal(job, share, reason, wall_ms)) return true;
        if (share.first != 0) {
            job.spec.settings.progress.withdrawn = std::move(reason);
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
    if (has_ranks(job.spec)) {
        follow_ranks(job, now, wall_ms);
        if (job.phase == job_phase::queued) job.spec.peers = rank_range_of(job.spec).min;
        return;
    }
    const attempt_report* const main = attempt_on(job.shares[0].daemon, job);
    if (main != nullptr && main->state == attempt_report::outcome::exited) return on_main_exit(job, *main, wall_ms);
    if (follow_refusals(job, wall_ms)) return;
    for (const job_share& share : job.shares) {
        const attempt_report* const attempt = attempt_on(share.daemon, job);
        if (attempt == nullptr || attempt->state != attempt_report::outcome::cannot_start) continue;
        std::string reason = cannot_start_reason(share, attempt->reason);
        if (!is_extra_share(job.spec, share)) return finish_job(job, job_phase::failed, attempt->exit_code, std::move(reason), wall_ms);
        note_failed_worker(job, reason);
    }
    if (will_never_start(job, job.shares[0])) {
        if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
        job.phase = job_phase::queued;  // it has not started there and never will, so this is no requeue
        return;
    }
    if (std::string why = why_lost(job, job.shares[0], now); !why.empty()) requeue(job, std::move(why), wall_ms);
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
    const auto runs_no_ranks = [this](const host_capacity& each) { return !m_hosts.at(each.host->daemon).runs_ranks; };
    for (job_record* const job : queue) {
        std::vector<host_capacity> open;
        const bool was_refused = expire_refusals(job->spec.settings.progress, wall_ms);
        std::copy_if(hosts.begin(), hosts.end(), std::back_inserter(open), [job](const host_capacity& each) {
            if (job->spec.settings.progress.refused_at_ms.contains(each.host->daemon)) return false;
            return each.fits(job->spec) && job_ahead_on(each, job->spec) == nullptr;
        });
        // A daemon that is too old for replicas would also ignore volumes, and discard what the job writes.
        if (is_replica_id(job->spec.id) || !job->spec.settings.volumes.empty()) std::erase_if(open, runs_no_replicas);
        if (is_replica_id(job->spec.id)) note_crowding(open, job->spec, jobs);
        const bool fits_old_daemons = has_ranks(job->spec) && !place_job(open, *job).empty();
        if (has_ranks(job->spec)) std::erase_if(open, runs_no_ranks);
        std::vector<job_share> shares = place_job(open, *job);
        if (shares.empty() && was_refused) continue;  // its reason says so
        const bool is_small = !shares.empty() && count_peers(shares) < rank_range_of(job->spec).max;
        if (is_small && now - m_since < first_reports_time) shares.clear();  // more daemons may be about to report
        if (shares.empty() && fits_old_daemons && !is_small) {
            job->reason = "waits for daemons whose peerd is new enough for --ranks";
        } else if (shares.empty() && types_for(*job).empty() && would_fit_faulty_daemon(job->spec) && place_job(empty, *job).empty()) {
            job->reason = "waits for a daemon without a fault; see peerd state";
        } else if (shares.empty() && !could_ever_run(job->spec, m_wishes.types, now)) {
            job->reason = make_reason(reason_kind::fits_nowhere, describe_needs(job->spec) + ", even when idle");
            if (!m_wishes.types.empty())
                job->reason += types_for(*job).empty() ? ", and no node type suits it" : ", and max allows too few nodes";
        } else if (shares.empty() && types_for(*job).empty() && place_job(empty, *job).empty()) {
            job->reason = job->spec.settings.history.storage ? "waits for daemons with the --storage that it started with; see peerd state"
                                                             : "waits for enough daemons with the same --storage; see peerd state";
        } else if (shares.empty()) {
            const job_record* const ahead = keep_hosts_for(*job, hosts, empty);
            job->reason = ahead != nullptr ? "waits behind job " + ahead->spec.id : describe_wait(job->spec, types_for(*job));
        } else {
            assert_valid_start(*job, shares, jobs);
            for (const job_share& share : shares) COVEY_ASSERT(takes_jobs(m_hosts.at(share.daemon), now));
            job->phase = job_phase::running;
            note_job_history(*job, m_hosts.at(shares[0].daemon).report);
            job->spec.peers = count_peers(shares);
            job->shares = std::move(shares);
            // The clock keeps tokens growing when an id is used again after its record is gone.
            job->token = std::max(job->token + 1, static_cast<std::uint64_t>(std::max<std::int64_t>(wall_ms, 0)));
            job->started_ms = wall_ms;
            job->reason.clear();
            job->spec.settings.progress.withdrawn.reset();
            job->spec.settings.progress.failed_workers.reset();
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
