// `peerd rerun`.
#include <peerd/access/accounts.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/owners.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/log_follower.hpp>

#include <algorithm>
#include <cstdio>
#include <map>
#include <set>

namespace peerd {

namespace {

struct rerun_command {
    mesh_options mesh;
    std::string id;
    bool detaches = false;
    bool has_dependents = false;
    bool accepts_all_starts = false;
};

/// Takes a listed job, which does not say whom it awaits.
bool may_lack_another(const job_record& job) {
    const job_settings& settings = job.spec.settings;
    if (!job.has_ended()) return settings.array.after_each && settings.array.failed > 0U;
    if (job.phase == job_phase::succeeded) return false;
    const bool is_unstarted = job.phase == job_phase::stopped ? job.started_ms == 0 : kind_of_reason(job) == reason_kind::awaited_failed;
    return is_unstarted || job.phase == job_phase::suspended || settings.array.after_each || !settings.after_any.empty();
}

bool awaits_any(const job_record& job, const std::set<std::string>& ids) {
    const job_settings& settings = job.spec.settings;
    const auto is_among = [&ids](const std::string& each) { return ids.contains(each); };
    return is_among(settings.array.after_each.value_or("")) || std::ranges::any_of(settings.after, is_among) ||
           std::ranges::any_of(settings.after_any, is_among);
}

/// Returns the jobs that await that one, also through others, and have ended without success. Each follows those that it awaits.
std::vector<job_record> find_dependents(observer& looking, const std::string& id) {
    const std::vector<job_record> listed = list_submitted(looking, true);
    std::vector<job_record> unstarted, found, ordered;
    for (const job_record& each : listed) {
        if (!may_lack_another(each)) continue;
        if (std::optional<job_record> whole = find_submitted(looking, each.spec.id)) unstarted.push_back(std::move(*whole));
    }
    std::set<std::string> left{id};
    for (std::size_t known = 0; std::exchange(known, left.size()) != left.size();) {
        for (const job_record& each : unstarted) {
            if (awaits_any(each, left) && left.insert(each.spec.id).second) found.push_back(each);
        }
    }
    for (const job_record& each : found) {
        if (!each.has_ended())
            throw_failure(failure_code::conflict,
                          "job " + each.spec.id + " has failed tasks, and cannot run again until its others have ended",
                          "wait for it or stop it; meanwhile `peerd rerun " + id + "` runs only that job again");
    }
    for (const job_record& each : listed) {
        const bool has_begun = each.phase == job_phase::succeeded || each.phase == job_phase::running;
        if (has_begun && !each.spec.settings.after_any.empty() && awaits_any(each, left))
            warn_user("job ", each.spec.id, " has run after the earlier outcome, and does not run again");
    }
    left.erase(id);
    for (std::size_t known = 0; std::exchange(known, left.size()) != left.size();) {
        for (const job_record& each : found) {
            if (!awaits_any(each, left) && left.erase(each.spec.id) != 0) ordered.push_back(each);
        }
    }
    return ordered;
}

void submit_again(observer& looking, job_spec spec) {
    if (spec.settings.attachment)
        throw_failure(failure_code::conflict, "job " + spec.id + " was attached to the command that submitted it",
                      "run that command again");
    spec.settings.progress = {};
    // The scheduler has struck off those that had ended, and they may run again now.
    for (const std::string& each : spec.settings.after_any) {
        if (std::ranges::count(spec.settings.after, each) == 0 && find_submitted(looking, each)) spec.settings.after.push_back(each);
    }
    if (has_ranks(spec)) spec.peers = rank_range_of(spec).min;
    ask_daemon(looking, find_state_daemon(looking), std::chrono::minutes(30), submit_job, spec, true);
}

/// Only an administrator sees an owner in an id.
void warn_of_removed_owner(observer& looking, const std::string& id) {
    const std::string owner = owner_in(id);
    if (owner.empty()) return;
    const account_table accounts = ask_daemon(looking, find_state_daemon(looking), std::chrono::minutes(1), list_accounts);
    if (const auto found = accounts.find(owner); found != accounts.end() && found->second.is_removed())
        warn_user("job ", id, " belongs to ", owner, ", who was removed");
}

int run_rerun(const rerun_command& options) {
    observer looking(options.mesh, "peerd-submit", following_members());
    const std::optional<job_record> first = client::find_resumable(looking, options.id);
    if (!first) throw_failure(failure_code::not_found, "no job " + options.id + " is known", "`peerd ps --all` lists the jobs");
    std::vector<job_record> jobs = options.has_dependents ? find_dependents(looking, first->spec.id) : std::vector<job_record>();
    if (first->has_ended() && first->phase != job_phase::succeeded) jobs.insert(jobs.begin(), *first);
    if (jobs.empty())
        throw_failure(failure_code::conflict, "job " + options.id + (first->has_ended() ? " has succeeded" : " has not ended") +
                                                  ", so nothing is left to run again");
    warn_of_removed_owner(looking, first->spec.id);
    // Only the first is held, because the others could keep their CPUs from it while nobody reads them.
    std::optional<log_hold> hold;
    if (!options.detaches) hold.emplace(looking, jobs[0].spec.id);
    std::map<std::string, log_follower> logs;  // each has passed over the earlier output
    for (const job_record& each : jobs) {
        if (hold) {
            const log_options only_new{.tail = 0, .hold = hold->number(), .accepts_all_starts = options.accepts_all_starts};
            logs.try_emplace(each.spec.id, options.mesh.json, only_new).first->second.poll(looking, each, state_daemons(looking), true);
        }
        submit_again(looking, each.spec);
        if (options.detaches) std::puts(each.spec.id.c_str());
    }
    if (options.detaches) return worked;
    int first_failure = worked;
    for (const job_record& each : jobs) {
        const int code = report_job_end(follow_job(looking, options.mesh, each.spec.id, logs.at(each.spec.id)), options.mesh.json);
        if (first_failure == worked) first_failure = code;
    }
    return first_failure;
}

}  // namespace

void add_rerun(command_line& line) {
    auto [rerun, again] = line.add<rerun_command>(
        "rerun", "Run a failed, stopped or suspended job again; of an array, the tasks that have not succeeded", run_rerun);
    rerun.add_option("JOB", again.id, "The job's id")->required()->check(check_by(check_job_id));
    rerun.add_flag("-d,--detach", again.detaches, "Print the id and return once the job is recorded");
    rerun.add_flag("--dependents", again.has_dependents, "Also run the jobs that have not started because they were --after it");
    add_all_starts_option(rerun, again.accepts_all_starts);
    add_mesh_options(rerun, again.mesh, "one object per line");
}

}  // namespace peerd
