// `peerd stop`, `forget` and `logs`.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/job_filter.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/log_printer.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

namespace {

using namespace std::chrono_literals;

/// On the one thread of an observer, as all that print together. Gives whether the machine knew of that job.
covey::task<bool> print_log(covey::member from, std::string job, bool follows, log_printer& to) {
    bool is_known = false;
    try {
        covey::stream<happening> all = covey::remote_stream(covey::on(from.id()), tell_log, job, follows);
        while (const std::optional<happening> next = co_await all.next()) {
            is_known = true;
            to.print(next->peer, next->kind == happening::what::error_output, next->text);
        }
    } catch (const std::exception& e) {
        tell_user(from.name(), ": ", words_of(e));
    }
    co_return is_known;
}

covey::task<bool> print_logs_of(std::vector<covey::member> machines, std::string job, bool follows, log_printer& to) {
    bool is_known = false;
    if (follows) {
        std::vector<covey::task<bool>> all;
        for (const covey::member& m : machines) all.push_back(print_log(m, job, follows, to));
        const std::vector<bool> known = co_await covey::when_all(std::move(all));
        is_known = std::find(known.begin(), known.end(), true) != known.end();
    } else {
        for (const covey::member& m : machines) {
            if (co_await print_log(m, job, follows, to)) is_known = true;
        }
    }
    co_return is_known;
}

struct jobs_options {
    mesh_options mesh;
    job_filter chosen;     ///< stop
    std::string job;       ///< its id
    bool follows = false;  ///< logs: until the job has ended
    log_options log;
};

/// Returns the exit code, or nothing if no job with that id was submitted.
std::optional<int> print_submitted_log(observer& looking, const jobs_options& options) {
    const std::optional<job_record> job = client::find_unless_direct(looking, options.job);
    if (!job) return std::nullopt;
    if (options.follows && !job->has_ended()) {
        wait_for_job(looking, options.mesh, options.job, options.log);
    } else {
        print_job_log(looking, *job, options.mesh.json, options.log);
        if (!options.mesh.json) print_sent_files(*job);
    }
    return worked;
}

/// `peerd top` shows apps among the jobs. Scheduled replicas are jobs.
void refuse_app_as_job(const std::string& id, const std::string& command) {
    const std::string_view prefix = app_job_prefix;
    if (id.starts_with(prefix) && id.find(':', prefix.size()) == std::string::npos)
        throw_failure(failure_code::bad_argument, id + " is an app", "use `peerd app " + command + " " + id.substr(prefix.size()) + "`");
}

void stop_one(observer& looking, const std::string& id, bool json) {
    const auto [machines, was_submitted] = client::stop(looking, id);
    if (json) {
        print_json({{"job", id}, {"machines", machines}});
    } else if (was_submitted) {
        std::printf("stopping job %s\n", id.c_str());
    } else {
        std::printf("stopping job %s on %zu machine%s\n", id.c_str(), machines.size(), machines.size() == 1 ? "" : "s");
    }
}

/// Patterns and filters choose among the submitted jobs. Those that wait come first, so that none takes the place of a stopped one.
std::vector<std::string> choose_jobs(observer& looking, const job_filter& chosen, bool have_ended) {
    if (chosen.states.empty() && chosen.owners.empty() && std::ranges::none_of(chosen.ids, is_job_pattern)) return chosen.ids;
    std::vector<job_record> jobs = list_submitted(looking, have_ended);
    std::erase_if(jobs, [have_ended](const job_record& each) { return each.has_ended() != have_ended; });
    std::ranges::sort(jobs, {}, [](const job_record& each) { return std::tie(each.phase, each.spec.id); });
    std::vector<std::string> ids;
    for (const job_record& each : jobs) {
        const std::string& id = each.spec.id;
        if (!is_replica_id(id) && !is_batch_id(id) && chosen.matches(id, phase_name(each.phase), owner_of(each.spec))) ids.push_back(id);
    }
    if (ids.empty())
        throw_failure(failure_code::not_found, have_ended ? "no ended job matches" : "no queued or running job matches",
                      "`peerd ps --all` lists them");
    return ids;
}

int run_stop(const jobs_options& options) {
    if (options.chosen.is_empty()) throw_misuse("JOB is required, or --state or --owner; see peerd stop --help");
    for (const std::string& each : options.chosen.ids) refuse_app_as_job(each, "remove");
    observer looking(options.mesh, "peerd-stop");
    int code = worked;
    for (const std::string& each : choose_jobs(looking, options.chosen, false)) {
        try {
            stop_one(looking, each, options.mesh.json);
        } catch (const std::runtime_error& e) {
            if (dynamic_cast<const covey::error*>(&e) != nullptr) throw;
            const bool is_named = std::ranges::count(options.chosen.ids, each) != 0;
            const std::optional<job_record> job = is_named ? std::nullopt : find_submitted(looking, each);
            if (job && job->has_ended()) continue;  // meanwhile, as in a chain
            print_failure(current_failure(), options.mesh.json);
            code = failed;
        }
    }
    return code;
}

int run_forget(const jobs_options& options) {
    if (options.chosen.is_empty()) throw_misuse("JOB is required, or --state or --owner; see peerd forget --help");
    observer looking(options.mesh, "peerd-forget");
    for (const std::string& each : choose_jobs(looking, options.chosen, true)) client::forget(looking, each);
    return worked;
}

int run_logs(const jobs_options& options) {
    refuse_app_as_job(options.job, "logs");
    observer looking(options.mesh, "peerd-logs", following_members());
    if (const auto code = print_submitted_log(looking, options)) return *code;
    if (options.log.tail || options.log.has_timestamps || options.log.task)
        throw_failure(failure_code::not_found,
                      "no job " + options.job + " was submitted, and --task, --tail and --timestamps are only for submitted jobs");
    log_printer to(options.mesh.json);
    const bool is_known =
        !is_user_of(options.mesh) && looking.self().run(print_logs_of(machines_of(looking), options.job, options.follows, to));
    to.finish();
    if (is_known) return 0;
    throw_failure(failure_code::not_found, "no logs for job " + options.job, "`peerd ps --all` lists the jobs");
}

}  // namespace

void add_jobs(command_line& line) {
    auto [ends, ended] = line.add<jobs_options>("stop", "Stop jobs on all their machines", run_stop);
    add_job_filter(ends, ended.chosen, {"queued", "running"});
    add_mesh_options(ends, ended.mesh, "an object for each job");

    auto [forgets, forgotten] =
        line.add<jobs_options>("forget", "Delete the records and logs of ended jobs; their volumes stay", run_forget);
    add_job_filter(forgets, forgotten.chosen, {"succeeded", "failed", "stopped", "suspended"});
    add_mesh_options(forgets, forgotten.mesh);

    auto [logs, shown] = line.add<jobs_options>("logs", "Print or follow a job's output", run_logs);
    logs.footer(
        "Each machine keeps up to 8 MiB of a submitted job on disk, and the last 256 KiB of any other job.\n"
        "Peers on the machine of a `peerd run` print to its terminal.");
    logs.add_option("JOB", shown.job, "Job id, as shown by `peerd ps`")->required();
    logs.add_flag("-f,--follow", shown.follows, "Follow until the job ends");
    add_value(logs, "--tail", "N", shown.log.tail, "Begin with the last N lines");
    add_value(logs, "--task", "N", shown.log.task, "Print only the output of this task of an array");
    logs.add_flag("--timestamps", shown.log.has_timestamps, "Show when each line was written, in UTC");
    add_all_starts_option(logs, shown.log.accepts_all_starts);
    add_mesh_options(logs, shown.mesh, "one object per line");
}

}  // namespace peerd
