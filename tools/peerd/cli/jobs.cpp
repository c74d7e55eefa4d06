#include <peerd/cli/jobs.hpp>

#include <peerd/apps/app_monitor.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/log_printer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/launch/job.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/launch/supervisor.hpp>
#include <peerd/remote/bundle_transfer.hpp>
#include <peerd/remote/machines.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/when_all.hpp>

#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <exception>
#include <functional>
#include <map>
#include <numeric>
#include <optional>
#include <utility>
#include <vector>

#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

/// A job, as all machines know it together.
struct known_job {
    job_part first;
    std::vector<std::pair<std::string, std::vector<std::uint32_t>>> machines;
    std::optional<job_record> submitted;

    bool is_running() const {
        if (submitted) return submitted->phase == job_phase::running;
        return std::any_of(machines.begin(), machines.end(), [](const auto& m) { return !m.second.empty(); });
    }
};

/// The machines that take programs.
std::vector<covey::member> machines_of(observer& looking) {
    std::vector<covey::member> all;
    for (const covey::member& m : looking.view().members) {
        if (!m.label(deploy_label)) continue;
        all.push_back(m);
    }
    std::sort(all.begin(), all.end(), [](const covey::member& a, const covey::member& b) { return a.name() < b.name(); });
    return all;
}

/// Asks each machine. One that cannot answer is told of, and passed over.
void for_each_machine(observer& looking, const std::function<void(const covey::member&)>& ask) {
    for (const covey::member& m : machines_of(looking)) {
        try {
            ask(m);
        } catch (const std::exception& e) {
            std::fprintf(stderr, "peerd: %s: %s\n", m.name().c_str(), words_of(e).c_str());
        }
    }
}

/// Only the record of a submitted job says when it has ended.
std::string duration_of_job(const known_job& job) {
    if (!job.submitted && !job.is_running()) return "-";
    const std::int64_t now = std::chrono::duration_cast<std::chrono::seconds>(std::chrono::system_clock::now().time_since_epoch()).count();
    const std::int64_t until = job.submitted && job.submitted->has_ended() ? job.submitted->ended_ms / 1000 : now;
    const std::int64_t s = std::max<std::int64_t>(until - job.first.since, 0);
    if (s < 60) return std::to_string(s) + " s";
    if (s < 3600) return std::to_string(s / 60) + " min";
    if (s < 86400) return std::to_string(s / 3600) + " h " + std::to_string(s / 60 % 60) + " min";
    return std::to_string(s / 86400) + " d " + std::to_string(s / 3600 % 24) + " h";
}

std::string text_of(const known_job& job) {
    std::string text;
    for (const auto& [name, peers] : job.machines) {
        text += (text.empty() ? "" : ", ") + name + ":";
        for (const std::uint32_t number : peers) text += " " + std::to_string(number);
        if (peers.empty()) text += " ended";
    }
    return text;
}

/// On the one thread of an observer, as all that print together. Gives whether the machine knew of that job.
covey::task<bool> print_log(covey::member from, std::string job, bool follows, log_printer& to) {
    bool is_known = false;
    std::string why;
    try {
        covey::stream<happening> all = covey::remote_stream(covey::on(from.id()), tell_log, job, follows);
        for (;;) {
            const std::optional<happening> next = co_await all.next();
            if (!next) break;
            is_known = true;
            to.print(next->peer, next->kind == happening::what::error_output, next->text);
        }
    } catch (const std::exception& e) {
        why = words_of(e);
    }
    if (!why.empty()) std::fprintf(stderr, "peerd: %s: %s\n", from.name().c_str(), why.c_str());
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
            const bool is_known_there = co_await print_log(m, job, follows, to);
            is_known = is_known || is_known_there;
        }
    }
    co_return is_known;
}

struct jobs_options {
    mesh_options mesh;
    std::string job;         ///< stop, logs: its id
    bool shows_all = false;  ///< ps: also those that have ended
    bool follows = false;    ///< logs: until the job has ended
};

/// Workers come and go, so the last shares of a job that grows say little about it.
void show_whole_growth(known_job& job, const job_record& ended) {
    job.first.peers = peak_peers_of(ended.spec);
    for (const auto& used : daemons_used_by(ended)) {
        const auto is_it = [&used](const auto& machine) { return machine.first == used.second; };
        if (std::none_of(job.machines.begin(), job.machines.end(), is_it))
            job.machines.emplace_back(used.second, std::vector<std::uint32_t>());
    }
}

/// The record of a submitted job replaces what the machines remember of its starts. Returns false if the records cannot be read.
bool add_submitted(observer& looking, std::map<std::string, known_job>& all, bool with_ended) {
    try {
        for (job_record& record : list_submitted(looking, with_ended)) {
            known_job& job = all[record.spec.id] = {};
            job.first = {record.spec.id, record.spec.argv.at(0), record.spec.by, record.submitted_ms / 1000, record.spec.peers, {}};
            for (const job_share& share : record.shares) {
                std::vector<std::uint32_t> peers(record.phase == job_phase::running ? share.count : 0);
                std::iota(peers.begin(), peers.end(), share.first);
                if (!peers.empty() && is_extra_share(record.spec, share)) ++job.first.peers;
                if (record.phase != job_phase::queued) job.machines.emplace_back(share.name, std::move(peers));
            }
            if (record.has_ended() && may_grow(record.spec)) show_whole_growth(job, record);
            job.submitted = std::move(record);
        }
        return true;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "peerd: cannot list submitted jobs: %s\n", words_of(e).c_str());
        return false;
    }
}

nlohmann::json details_of(const job_record& job) {
    nlohmann::json gpus = nlohmann::json::object();
    for (const job_share& share : job.shares) {
        if (job.phase == job_phase::running && !share.gpus.empty()) gpus[share.name] = share.gpus;
    }
    const job_usage used = usage_of(job, wall_clock_ms()).value_or(job_usage());
    return {{"state", phase_name(job.phase)},
            {"reason", job.reason},
            {"exit_code", job.has_ended() ? nlohmann::json(job.exit_code) : nlohmann::json()},
            {"priority", job.spec.priority},
            {"restarts", job.restarts},
            {"requeues", job.requeues},
            {"token", job.token},
            {"node_seconds", used.node_seconds},
            {"cost", used.cost},
            {"gpus", std::move(gpus)}};
}

/// Returns the cells NODE-SECONDS and COST.
std::vector<std::string> usage_cells(const known_job& job) {
    const std::optional<job_usage> used = job.submitted ? usage_of(*job.submitted, wall_clock_ms()) : std::nullopt;
    if (!used) return {"-", "-"};
    char seconds[32], cost[32];
    std::snprintf(seconds, sizeof seconds, "%.0f", used->node_seconds);
    std::snprintf(cost, sizeof cost, "%.*f", used->cost < 1 ? 4 : 2, used->cost);
    return {seconds, used->cost <= 0 ? "-" : used->cost < 0.0001 ? "<0.0001" : cost};
}

std::string state_text(const known_job& job) {
    if (!job.submitted) return job.is_running() ? "running" : "ended";
    const std::string& reason = job.submitted->reason;
    if (job.submitted->phase == job_phase::stopped) return printable(reason);
    return phase_name(job.submitted->phase) + (reason.empty() ? "" : ": " + printable(reason));
}

/// Jobs of `peerd run` need no quorum, so their ids are still tried when the records cannot be read.
std::optional<int> try_submitted(const std::string& id, const std::function<std::optional<int>()>& command) {
    try {
        return command();
    } catch (const covey::remote_error& e) {
        if (id.size() == 8 && id.find_first_not_of("0123456789abcdef") == std::string::npos) return std::nullopt;
        throw std::runtime_error(e.message());
    }
}

int run_ps(const jobs_options& options) {
    observer looking(options.mesh, "peerd-ps");
    std::map<std::string, known_job> all;
    for_each_machine(looking, [&](const covey::member& m) {
        for (const job_part& part : looking.self().run(looking.self().remote(covey::on(m.id(), {.deadline = 5s}), tell_jobs))) {
            known_job& job = all[part.job];
            if (job.machines.empty() || part.since < job.first.since) job.first = part;
            job.machines.emplace_back(m.name(), part.here);
        }
    });
    if (!options.shows_all) std::erase_if(all, [](const auto& each) { return !each.second.is_running(); });
    const int code = add_submitted(looking, all, options.shows_all) ? worked : failed;
    if (options.mesh.json) {
        nlohmann::json list = nlohmann::json::array();
        for (const auto& [id, job] : all) {
            nlohmann::json machines = nlohmann::json::object();
            for (const auto& [name, peers] : job.machines) machines[name] = peers;
            list.push_back({{"job", id},
                            {"program", job.first.program},
                            {"by", job.first.by},
                            {"since", job.first.since},
                            {"peers", job.first.peers},
                            {"running", job.is_running()},
                            {"machines", std::move(machines)}});
            if (job.submitted) list.back().update(details_of(*job.submitted));
        }
        print_json(list);
        return code;
    }
    if (all.empty()) {
        if (code == worked) std::puts("no jobs are running");
        return code;
    }
    std::vector<std::vector<std::string>> rows{{"JOB", "PROGRAM", "BY", "FOR", "PEERS", "MACHINES"}};
    const bool has_states = std::any_of(all.begin(), all.end(), [](const auto& each) { return each.second.submitted.has_value(); });
    if (has_states) rows[0].insert(rows[0].end(), {"STATE", "NODE-SECONDS", "COST"});
    for (const auto& [id, job] : all) {
        rows.push_back({id, job.first.program, job.first.by, duration_of_job(job), std::to_string(job.first.peers), text_of(job)});
        if (!has_states) continue;
        rows.back().push_back(state_text(job));
        for (std::string& cell : usage_cells(job)) rows.back().push_back(std::move(cell));
    }
    print_columns(rows);
    return code;
}

/// `peerd top` shows apps among the jobs.
void refuse_app_as_job(const std::string& id, const std::string& command) {
    const std::string_view prefix = app_job_prefix;
    if (id.starts_with(prefix))
        throw std::runtime_error(id + " is an app; use `peerd app " + command + " " + id.substr(prefix.size()) + "`");
}

int run_stop(const jobs_options& options) {
    refuse_app_as_job(options.job, "remove");
    observer looking(options.mesh, "peerd-stop");
    if (const auto code = try_submitted(options.job, [&] { return stop_submitted(looking, options.mesh, options.job); })) return *code;
    std::vector<std::string> machines;
    const std::string by = own_name();
    for_each_machine(looking, [&](const covey::member& m) {
        if (looking.self().run(looking.self().remote(covey::on(m.id(), {.deadline = 5s}), end_job, options.job, by, false)))
            machines.push_back(m.name());
    });
    if (machines.empty()) {
        std::fprintf(stderr, "peerd: no job %s runs there; `peerd ps` lists those that do\n", options.job.c_str());
        return 1;
    }
    if (options.mesh.json) {
        print_json({{"job", options.job}, {"machines", machines}});
    } else {
        std::printf("stopping job %s on %zu machine%s\n", options.job.c_str(), machines.size(), machines.size() == 1 ? "" : "s");
    }
    return 0;
}

int run_logs(const jobs_options& options) {
    refuse_app_as_job(options.job, "logs");
    observer looking(options.mesh, "peerd-logs", following_members());
    const auto print_submitted = [&] { return print_submitted_log(looking, options.mesh, options.job, options.follows); };
    if (const auto code = try_submitted(options.job, print_submitted)) return *code;
    log_printer to(options.mesh.json);
    const bool is_known = looking.self().run(print_logs_of(machines_of(looking), options.job, options.follows, to));
    to.finish();
    if (is_known) return 0;
    std::fprintf(stderr, "peerd: no logs for job %s; `peerd ps --all` lists the jobs\n", options.job.c_str());
    return 1;
}

struct run_options {
    job_options job;
    across_options across;
};

}  // namespace

void add_run(command_line& line) {
    const auto run = [&line](run_options chosen) -> int {
        const CLI::App* const command = line.app.get_subcommand("run");
        job_options& job = chosen.job;
        job.argv = command->remaining();  // the program and its arguments are what no option takes
        if (!job.argv.empty() && job.argv[0] == "--") job.argv.erase(job.argv.begin());
        const bool has_program = !job.argv.empty() && !job.argv[0].empty();
        if (job.isolate && job.peers == 1) {
            if (command->count("--peers") != 0) {
                std::fputs("peerd: --isolate needs a worker as well as the main process; use -n 2 or more\n", stderr);
                return misused;
            }
            job.peers = 2;
        }
        if (has_program && job.argv[0][0] != '-') {
            if (chosen.across.mesh.address.empty()) return run_job(job);
            return run_across(job, chosen.across, command->count("--peers") != 0);
        }
        std::fprintf(stderr, "peerd: %s; usage: peerd run [-n N] PROGRAM [ARGUMENTS] (see --help)\n",
                     has_program ? ("unknown option " + job.argv[0]).c_str() : "no program to run");
        return misused;
    };
    auto [command, options] =
        line.add<run_options>("run", "Start a program as several processes of one mesh, here or on several machines", run);
    command.footer(
        "The program and its arguments follow the options: peerd run -n 4 ./app --its options\n"
        "The main process (number 0) has the terminal; output of the others is prefixed with their number: \"[2] ...\".\n"
        "The exit code is that of the main process, or 128 + the signal that ended it. Ctrl-C ends all; a second one kills them.");
    command.prefix_command();
    job_options& job = options.job;
    command.add_option("-n,--peers", job.peers, "Number of processes (default with --address: one per machine)")
        ->check(CLI::Range(1, 1024))
        ->type_name("N")
        ->capture_default_str();
    command.add_option("--threads", job.threads, "Threads per process (default: COVEY_THREADS, else the CPUs divided evenly)")
        ->check(CLI::Range(1, 1024))
        ->type_name("N");
    command.add_option("--ready-limit", job.ready_limit_s, "Seconds to wait for the main process to listen")
        ->transform(as_seconds())
        ->check(CLI::Range(1, 3600))
        ->type_name("S")
        ->capture_default_str();
    command.add_flag("--isolate", job.isolate, "Run no calls in the main process, and end a worker whose function ignores its deadline")
        ->envname("COVEY_ISOLATE");
    command
        .add_option("--max-restarts", job.max_restarts, "Restarts in a row of a worker that keeps crashing within 10 s; 0: never restart")
        ->envname(max_restarts_variable)
        ->check(CLI::Range(0, 1000000))
        ->type_name("N")
        ->capture_default_str();
    across_options& across = options.across;
    across.mesh.address.clear();
    command
        .add_option("--address", across.mesh.address,
                    "Run on the machines of this member's mesh; --key-file is that mesh's key, and the job gets a new one")
        ->type_name("HOST:PORT")
        ->transform(as_address());
    command
        .add_option("--env", across.environment,
                    "Environment variable for remote peers; NAME alone copies the local value; may be repeated")
        ->type_name("NAME=VALUE")
        ->check(check_by(variable_name))
        ->allow_extra_args(false);
    add_bundle_options(command, across.bundle);
    for (const char* const name : {"--files", "--working-dir", "--image"}) command.get_option(name)->needs("--address");
    command.add_option("--key-file", job.key_file, "The cluster key (default: COVEY_KEY_FILE, else none)")->type_name("FILE");
    add_certificate_options(command, across.mesh);
}

void add_jobs(command_line& line) {
    auto [ps, listed] = line.add<jobs_options>("ps", "List the jobs of a mesh (peerd submit, peerd run --address)", run_ps);
    ps.footer(
        "MACHINES: which peers run on which machine. Peers on the machine where the job was started are children of its `peerd run`,\n"
        "and not listed.");
    ps.add_flag("--all", listed.shows_all, "Include recently finished jobs");
    add_json_option(ps, listed.mesh.json, "a JSON array");
    add_mesh_options(ps, listed.mesh);

    const char* const which = "Job id, as shown by `peerd ps`";
    auto [ends, ended] = line.add<jobs_options>("stop", "Stop a job on all its machines", run_stop);
    ends.add_option("JOB", ended.job, which)->required();
    add_json_option(ends, ended.mesh.json, "a JSON object");
    add_mesh_options(ends, ended.mesh);

    auto [logs, shown] = line.add<jobs_options>("logs", "Print or follow a job's output", run_logs);
    logs.footer(
        "Each machine keeps up to 8 MiB of a submitted job on disk, and the last 256 KiB of any other job.\n"
        "Peers on the machine of a `peerd run` print to its terminal.");
    logs.add_option("JOB", shown.job, which)->required();
    logs.add_flag("-f,--follow", shown.follows, "Follow until the job ends");
    add_json_option(logs, shown.mesh.json, "one object per line");
    add_mesh_options(logs, shown.mesh);
}

void add_deploy_options(CLI::App& up, deploy_options& options) {
    up.add_flag(
        "--deploy", options.takes_programs,
        "Accept jobs from `peerd run --address` and run them as this user. Clients need the key, or a certificate with the role deploy");
    up.add_option("--programs", options.directory, "Program cache directory (default: ~/.cache/covey/programs)")->type_name("DIRECTORY");
    up.add_option("--programs-mib", options.directory_mib, "Program cache size; the least recently used are evicted")
        ->transform(as_mib())
        ->check(CLI::Range(1u, 1u << 30))
        ->type_name("N")
        ->capture_default_str();
}

}  // namespace peerd
