#include <peerd/jobs/job_scheduler.hpp>

#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/volume_queue.hpp>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <exception>
#include <optional>

namespace peerd {

namespace {

constexpr std::size_t max_new_batches = 256;  // in one plan
constexpr std::chrono::seconds volume_hold_lease{30};
constexpr const char* suspension_note = "; that job is suspended, and only `peerd rerun` releases it";

std::string cannot_start_reason(const job_share& share, const std::string& cause) {
    return make_reason(reason_kind::cannot_start, share.name + ": " + cause);
}

/// A first start that has not taken place leaves no storage that the job would be tied to.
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

struct rank_trouble : start_trouble {
    const job_share* share = nullptr;
};

void on_main_exit(job_record& job, int exit_code, const std::string& reason, std::int64_t wall_ms) {
    if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
    job_progress& progress = job.spec.settings.progress;
    if (const auto withdrawn = std::exchange(progress.withdrawn, std::nullopt)) {
        job.phase = job_phase::queued;
        job.reason = *withdrawn;
        return;
    }
    progress.refusals.reset();
    if (exit_code == 0) return finish_job(job, job_phase::succeeded, 0, "", wall_ms);
    if (exit_code == suspended_exit_code) return finish_job(job, job_phase::suspended, exit_code, reason, wall_ms);
    const restart_verdict verdict =
        judge_failure({job.spec.max_restarts, has_ranks(job.spec)}, exit_code, reason, job.restarts, progress.first_failure);
    if (!verdict.pause) return finish_job(job, job_phase::failed, exit_code, verdict.reason, wall_ms);
    job.phase = job_phase::queued;
    job.reason = "restarting after " + reason;
    job.not_before_ms = wall_ms + *verdict.pause / std::chrono::milliseconds(1);
}

/// Call it when no rank runs any more.
void end_rank_start(job_record& job, const std::optional<rank_trouble>& trouble, std::int64_t wall_ms) {
    using kind = rank_trouble::kind;
    const auto withdrawn = std::exchange(job.spec.settings.progress.withdrawn, std::nullopt);
    const auto has_finished = [&job](const job_share& each) { return find_finished_share(job.spec, each) != nullptr; };
    const bool has_succeeded = std::all_of(job.shares.begin(), job.shares.end(), has_finished);
    job.spec.settings.progress.finished_shares.clear();
    if (!job.stopped_by.empty()) return finish_stopped_job(job, wall_ms);
    if (has_succeeded) return on_main_exit(job, 0, {}, wall_ms);
    if (!trouble) return requeue(job, withdrawn.value_or(""), wall_ms);  // a daemon that was silent has come back
    const start_trouble& cause = *trouble;
    if (trouble->what == kind::cannot_start) return finish_job(job, job_phase::failed, cause.exit_code, cause.reason, wall_ms);
    const bool was_only_stopped = trouble->what == kind::failed && cause.at_us == INT64_MAX && cause.exit_code == 128 + SIGTERM;
    if (trouble->what == kind::lost || was_only_stopped) return requeue(job, cause.reason, wall_ms);
    if (trouble->what == kind::failed) return on_main_exit(job, cause.exit_code, cause.reason, wall_ms);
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

void job_scheduler::hear(host_report report, time now) {
    host& known = m_hosts[report.daemon];
    // A lower number that persists comes from a restored state directory.
    if (report.boot < known.report.boot && now - known.heard <= time(known.report.lease_ms)) return;
    if (report.boot == known.report.boot && known.report.is_closing && !report.is_closing) return;  // it was overtaken
    known.report = std::move(report);
    known.heard = now;
}

void job_scheduler::see_attachments(record_map records, time now) {
    m_attachments = std::move(records);
    std::erase_if(m_renewals, [this](const auto& each) { return !m_attachments.contains(each.first); });
    for (const auto& [key, stored] : m_attachments) {
        if (!key.starts_with(volume_holds_prefix)) continue;
        auto& [count, since] = m_renewals.try_emplace(key, 0, now).first->second;
        try {
            if (const std::uint64_t renewals = decode_volume_hold(stored.value).renewals; std::exchange(count, renewals) != renewals)
                since = now;
        } catch (const std::exception&) {
            // It expires.
        }
    }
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
            if (share.first == 0) m_untold.erase(job.spec.id);
            all.push_back({job.spec, job.token, share, who_stops(job), main_address(job), {}});
            all.back().spec.needs = needs_of_share(job.spec, share);
            if (may_grow(job.spec)) all.back().spec.settings.progress.growth_types = growth_types(job);
            if (has_ranks(job.spec)) {
                const rank_start start{job.spec.id, job.restarts + job.requeues, job.spec.max_restarts};
                const auto index = static_cast<unsigned>(&share - job.shares.data());
                for (std::string& each : host_variables(start, job.spec.peers, index, static_cast<unsigned>(job.shares.size())))
                    all.back().spec.environment.push_back(std::move(each));
            } else if (const attempt_report* const main = attempt_on(job.shares[0].daemon, job);
                       main != nullptr && !is_batch_id(job.spec.id)) {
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
        attempt_report report = known != nullptr ? *known : attempt_report();
        kind what = kind::failed;
        if (report.state == outcome::running) {
            std::string why = will_never_start(job, share) ? "daemon " + share.name + " shut down" : why_lost(job, share, now);
            if (!why.empty()) report = {{}, 0, outcome::lost, 0, std::move(why), {}, {}};
        }
        is_over = is_over && report.state != outcome::running;
        if (report.state == outcome::cannot_start || report.is_refused()) {
            what = report.is_refused() ? kind::refused : kind::cannot_start;
            report.reason = cannot_start_reason(share, report.reason);
        } else if (report.state == outcome::lost) {
            what = kind::lost;
        } else if (report.exit_code == 0) {
            if (report.state == outcome::exited) job.spec.settings.progress.finished_shares[share.first] = report.main_address;
            continue;
        } else if (report.failure_time() == INT64_MAX && !who_stops(job).empty()) {
            continue;  // it has ended on request
        }
        rank_trouble here{{what, report.failure_time(), report.exit_code, std::move(report.reason)}, &share};
        if (!first || here < *first) first = std::move(here);
    }
    if (is_over) return end_rank_start(job, first, wall_ms);
    if (first && !job.spec.settings.progress.withdrawn) job.spec.settings.progress.withdrawn = first->reason;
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

void job_scheduler::follow(job_record& job, time now, std::int64_t wall_ms) const {
    if (job.phase == job_phase::queued) {
        if (!job.stopped_by.empty()) finish_stopped_job(job, wall_ms);
        return;
    }
    const attempt_report* const main = attempt_on(job.shares[0].daemon, job);
    if (main != nullptr && main->has_journal) job.spec.settings.history.journal_daemon = job.shares[0].daemon;
    const auto untold = m_untold.find(job.spec.id);
    if (untold != m_untold.end() && untold->second == job.token && main == nullptr && !why_lost(job, job.shares[0], now).empty()) {
        job.phase = job_phase::queued;
        job.spec.peers = rank_range_of(job.spec).min;
        return;
    }
    if (has_ranks(job.spec)) {
        follow_ranks(job, now, wall_ms);
        if (job.phase == job_phase::queued) job.spec.peers = rank_range_of(job.spec).min;
        return;
    }
    if (main != nullptr && main->state == attempt_report::outcome::exited) return on_main_exit(job, main->exit_code, main->reason, wall_ms);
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
        return forget_first_start(job);
    }
    if (std::string why = why_lost(job, job.shares[0], now); !why.empty()) requeue(job, std::move(why), wall_ms);
}

/// A job has its daemons before it has processes, as while they fetch its image or wait for its volumes or GPUs.
void job_scheduler::explain_slow_start(job_record& job, std::int64_t wall_ms) const {
    constexpr std::int64_t usual_start_ms = 5000;
    const bool is_explained = kind_of_reason(job) == reason_kind::slow_start;
    if (job.phase != job_phase::running || is_batch_id(job.spec.id) || (!is_explained && !job.reason.empty())) return;
    job.reason.clear();
    if (wall_ms - job.started_ms < usual_start_ms) return;
    for (const job_share& share : job.shares) {
        if (!m_hosts.contains(share.daemon) || find_finished_share(job.spec, share) != nullptr) continue;
        const attempt_report* const attempt = attempt_on(share.daemon, job);
        if ((share.first != 0 && !has_ranks(job.spec)) || (attempt != nullptr && attempt->reason != attempt_report::preparing)) continue;
        job.reason = make_reason(reason_kind::slow_start, share.name + (attempt != nullptr ? ", which prepares its files" : ""));
        return;
    }
}

/// Afterwards an array is queued or has ended, and a batch is running or has ended.
void job_scheduler::follow_arrays(std::vector<job_record>& jobs, std::int64_t wall_ms) const {
    std::map<std::string, job_record*> arrays;
    for (job_record& job : jobs) {
        if (is_array(job.spec)) arrays[job.spec.id] = &job;
    }
    for (job_record& batch : jobs) {
        if (!is_batch_id(batch.spec.id) || batch.phase == job_phase::running) continue;
        const attempt_report* const attempt = batch.shares.empty() ? nullptr : attempt_on(batch.shares[0].daemon, batch);
        std::optional<batch_outcome> outcome;
        if (attempt != nullptr && attempt->state == attempt_report::outcome::exited) outcome = decode_batch_outcome(attempt->key);
        if (const auto array = arrays.find(array_of_batch(batch.spec.id)); array != arrays.end())
            end_batch(*array->second, batch, outcome, wall_ms);
        batch.phase = job_phase::stopped;
    }
    for (job_record& batch : jobs) {
        if (!is_batch_id(batch.spec.id) || batch.has_ended() || !batch.stopped_by.empty()) continue;
        const auto array = arrays.find(array_of_batch(batch.spec.id));
        batch.stopped_by = array != arrays.end() ? who_stops(*array->second) : "the scheduler";
    }
    for (const auto& [id, array] : arrays) {
        array->phase = job_phase::queued;
        release_held_tasks(*array, jobs);
        conclude_array(*array, wall_ms);
    }
}

/// The tasks that an array has not run when it ends have failed, unless it is suspended.
void job_scheduler::release_held_tasks(job_record& array, const std::vector<job_record>& jobs) const {
    const array_settings& own = array.spec.settings.array;
    if (!own.after_each || own.held_tasks.value_or("").empty() || !array.spec.settings.after.empty()) return;
    const std::string& id = *own.after_each;
    task_set pending, failed;
    bool is_active = false, is_suspended = false;
    for (const job_record& each : jobs) {
        const array_settings& other = each.spec.settings.array;
        if (array_of_batch(each.spec.id) != id || (other.batch && each.has_ended())) continue;
        pending.add(other.batch ? task_set::parse(*other.batch) : unfinished_tasks(each.spec));
        failed.add(task_set::parse(other.failed_tasks.value_or("")));
        is_active = true;
    }
    if (!is_active) {
        const auto ended = m_ended.find(id);
        const bool is_known = ended != m_ended.end() && ended->second.unfinished_tasks;
        is_suspended = is_known && ended->second.phase == job_phase::suspended;
        (is_suspended ? pending : failed) = task_set::parse(is_known ? *ended->second.unfinished_tasks : *own.held_tasks);
    }
    release_tasks(array, pending, failed);
    if (own.waiting_tasks.value_or("").empty()) {
        const std::string until = "until further tasks of job " + id + " have succeeded" + (is_suspended ? suspension_note : "");
        array.reason = own.held_tasks->empty() ? "" : make_reason(reason_kind::held, until);
    }
}

/// A suspended job may yet succeed.
void job_scheduler::follow_awaited(std::vector<job_record>& jobs, std::int64_t wall_ms) const {
    if (std::ranges::all_of(jobs, [](const job_record& job) { return job.spec.settings.after.empty(); })) return;
    std::map<std::string_view, job_phase> active;
    for (const job_record& job : jobs) active[job.spec.id] = job.phase;
    const auto phase_of = [&](const std::string& id) -> std::optional<job_phase> {
        if (const auto found = active.find(id); found != active.end()) return found->second;
        const auto found = m_ended.find(id);
        return found != m_ended.end() ? std::optional(found->second.phase) : std::nullopt;
    };
    for (job_record& job : jobs) {
        std::vector<std::string>& after = job.spec.settings.after;
        if (job.has_ended() || after.empty()) continue;
        const auto may_fail = [&job](const std::string& id) { return std::ranges::count(job.spec.settings.after_any, id) != 0; };
        std::erase_if(after, [&](const std::string& id) {
            const job_phase phase = phase_of(id).value_or(job_phase::failed);
            return phase == job_phase::succeeded || (may_fail(id) && phase > job_phase::running);
        });
        job.reason.clear();
        if (!after.empty())
            job.reason = make_reason(reason_kind::held, "until job " + after[0] + (may_fail(after[0]) ? " has ended" : " has succeeded"));
        if (!after.empty() && phase_of(after[0]) == job_phase::suspended) job.reason += suspension_note;
        for (const std::string& id : after) {
            const std::optional<job_phase> phase = phase_of(id);
            if (phase && phase != job_phase::failed && phase != job_phase::stopped) continue;
            const char* const outcome = !phase ? "is no longer known" : phase == job_phase::failed ? "has failed" : "was stopped";
            finish_job(job, job_phase::failed, 1, make_reason(reason_kind::awaited_failed, id + " " + outcome), wall_ms);
        }
    }
}

job_scheduler::decision job_scheduler::plan(const record_map& active, time now, std::int64_t wall_ms) const {
    std::vector<job_record> jobs = decode_jobs(active);
    jobs.reserve(jobs.size() + max_new_batches);
    std::erase_if(m_untold, [&active](const auto& each) { return !active.contains(active_jobs_prefix + each.first); });
    std::set<std::string> expired;
    for (const auto& [key, renewal] : m_renewals) {
        if (now - renewal.second > volume_hold_lease) expired.insert(key);
    }
    volume_queue volumes(m_attachments, expired, wall_ms);
    for (job_record& job : jobs) {
        if (is_array(job.spec)) continue;
        const auto is_lost = [&](const job_share& share) {
            const attempt_report* const attempt = attempt_on(share.daemon, job);
            return (attempt == nullptr || !attempt->is_refused()) && !why_lost(job, share, now).empty();
        };
        // A job can end with its main process, while the daemon of a worker is cut off.
        const auto may_go_on = [&](const job_share& share) {
            const attempt_report* const attempt = attempt_on(share.daemon, job);
            return share.first != 0 && (attempt == nullptr || attempt->state == attempt_report::outcome::running);
        };
        const bool may_write = job.phase == job_phase::running && !job.spec.settings.volumes.empty();
        const bool has_lost = may_write && std::ranges::any_of(job.shares, is_lost);
        const bool has_others = may_write && std::ranges::any_of(job.shares, may_go_on);
        follow(job, now, wall_ms);
        if (job.phase != job_phase::running ? has_lost || has_others : has_lost && may_grow(job.spec)) volumes.give_up(job);
        explain_slow_start(job, wall_ms);
    }
    follow_arrays(jobs, wall_ms);
    follow_awaited(jobs, wall_ms);
    for (job_record& job : jobs) {
        if (may_grow(job.spec)) remove_ended_workers(job, now);
    }
    start_queued(jobs, volumes, now, wall_ms);
    for (job_record& job : jobs) {
        if (!is_array(job.spec) || job.spec.settings.array.running.value_or(0) == 0) continue;
        job.phase = job_phase::running;
        if (kind_of_reason(job) != reason_kind::held) clear_array_reason(job);
    }
    add_extra_workers(jobs, now);
    decision decided{volumes.finish()};
    for (job_record& job : jobs) {
        meter(job, now, wall_ms);
        const std::string key = active_jobs_prefix + job.spec.id;
        const auto found = active.find(key);
        static const record none;
        const record& stored = found != active.end() ? found->second : none;
        std::string value = encode_job(job);
        if (job.has_ended()) {
            decided.writes.push_back({key, stored.version, std::nullopt});
            if (is_replica_id(job.spec.id) || is_batch_id(job.spec.id)) continue;
            decided.writes.push_back({ended_jobs_prefix + job.spec.id, 0, std::move(value)});
            decided.has_ended_jobs = true;
        } else if (value != stored.value) {
            decided.writes.push_back({key, stored.version, std::move(value)});
        }
    }
    return decided;
}

}  // namespace peerd
