// `peerd rerun`.
#include <peerd/access/accounts.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/owners.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/remote.hpp>

#include <algorithm>
#include <cstdio>
#include <set>

namespace peerd {

namespace {

struct rerun_command {
    mesh_options mesh;
    std::string id;
    bool detaches = false;
    bool has_dependents = false;
};

/// Returns the jobs that have failed for want of that one, or were suspended while they awaited it, also through others. Each follows
/// those that it awaits.
std::vector<job_record> find_dependents(observer& looking, const std::string& id) {
    std::vector<job_record> unstarted, found, ordered;
    for (const job_record& each : list_submitted(looking, true)) {
        const bool may_lack_another = kind_of_reason(each) == reason_kind::awaited_failed || each.spec.settings.array.after_each;
        const bool is_failing = !each.has_ended() && each.spec.settings.array.after_each && each.spec.settings.array.failed > 0U;
        if (!is_failing && each.phase != job_phase::suspended && (each.phase != job_phase::failed || !may_lack_another)) continue;
        if (std::optional<job_record> whole = find_submitted(looking, each.spec.id)) unstarted.push_back(std::move(*whole));
    }
    const auto awaits_any = [](const job_record& job, const std::set<std::string>& ids) {
        return ids.contains(job.spec.settings.array.after_each.value_or("")) ||
               std::ranges::any_of(job.spec.settings.after, [&ids](const std::string& each) { return ids.contains(each); });
    };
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
    left.erase(id);
    for (std::size_t known = 0; std::exchange(known, left.size()) != left.size();) {
        for (const job_record& each : found) {
            if (!awaits_any(each, left) && left.erase(each.spec.id) != 0) ordered.push_back(each);
        }
    }
    return ordered;
}

void submit_again(observer& looking, job_spec spec) {
    std::erase_if(spec.environment, [](const std::string& each) { return variable_name(each) == instance_variable; });
    if (spec.settings.attachment)
        throw_failure(failure_code::conflict, "job " + spec.id + " was attached to the command that submitted it",
                      "run that command again");
    spec.settings.progress = {};
    if (has_ranks(spec)) spec.peers = rank_range_of(spec).min;
    ask_daemon(looking, find_state_daemon(looking), std::chrono::minutes(30), submit_job, spec, true);
}

/// Only an administrator sees an owner in an id.
void warn_of_removed_owner(observer& looking, const std::string& id) {
    const std::string owner = owner_in(id);
    if (owner.empty()) return;
    const account_table accounts = ask_daemon(looking, find_state_daemon(looking), std::chrono::minutes(1), list_accounts);
    if (const auto found = accounts.find(owner); found != accounts.end() && found->second.is_removed())
        std::fprintf(stderr, "peerd: warning: job %s belongs to %s, who was removed\n", printable(id).c_str(), printable(owner).c_str());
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
    for (const job_record& each : jobs) {
        submit_again(looking, each.spec);
        if (options.detaches) std::puts(each.spec.id.c_str());
    }
    if (options.detaches) return worked;
    int first_failure = worked;
    for (const job_record& each : jobs) {
        const log_options only_new = each.spec.id == first->spec.id ? log_options{.tail = 0} : log_options();
        const int code = report_job_end(wait_for_job(looking, options.mesh, each.spec.id, only_new), options.mesh.json);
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
    add_mesh_options(rerun, again.mesh, "one object per line");
}

}  // namespace peerd
