#include <peerd/cli/submit.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/attach/held_job.hpp>
#include <peerd/attach/terminal_client.hpp>
#include <peerd/bundles/scripts.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/common/text.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/hosting/rank_spread.hpp>
#include <peerd/jobs/inline_scripts.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/task_set.hpp>

#include <covey/call/remote.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <array>
#include <cstdio>
#include <fstream>
#include <iostream>

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

void print_job_state(const job_record& job) {
    const nlohmann::json exit_code = job.has_ended() ? nlohmann::json(job.exit_code) : nlohmann::json();
    nlohmann::json state{{"job", job.spec.id}, {"state", phase_name(job.phase)}, {"exit_code", exit_code}, {"reason", job.reason}};
    if (is_array(job.spec)) state["tasks"] = tasks_json(job.spec);
    if (is_array(job.spec)) state["failed_tasks"] = job.spec.settings.array.failed_tasks.value_or("");
    print_json(state, -1);
}

/// Warns once. Reads nothing, because the input may be meant for a loop around this command. A pipe that is still empty counts only for an
/// interpreter without arguments.
void warn_of_unread_input(const std::vector<std::string>& argv) {
    constexpr std::array<std::string_view, 8> interpreters{"sh", "bash", "dash", "zsh", "python", "python3", "perl", "node"};
    static bool has_warned = false;
    struct stat input{};
    int bytes = 0;
    if (fstat(STDIN_FILENO, &input) != 0 || isatty(STDIN_FILENO) != 0 || ioctl(STDIN_FILENO, FIONREAD, &bytes) != 0) return;
    const bool reads_script = argv.size() == 1 && std::ranges::count(interpreters, argv[0].substr(argv[0].rfind('/') + 1)) != 0;
    pollfd state{STDIN_FILENO, POLLIN, 0};
    const bool may_come = reads_script && S_ISFIFO(input.st_mode) && poll(&state, 1, 0) >= 0 && state.revents != POLLHUP;
    if ((bytes == 0 && !may_come) || std::exchange(has_warned, true)) return;
    std::fputs("peerd: warning: the job does not get this command's standard input; add -i, name a script, or send a file with --files\n",
               stderr);
}

struct submit_command {
    submit_options job;
    bool detaches = false;
    bool resumes = false;
    bool has_input = false, has_terminal = false;
};

submission send_submission(observer& looking, const submit_command& options, const std::vector<std::string>& argv) {
    const covey::peer_id daemon = find_state_daemon(looking);
    job_spec spec = prepare_spec(looking, daemon, options.job, argv);
    job_settings& settings = spec.settings;
    std::erase_if(settings.after_any, [&settings](const std::string& each) { return std::ranges::count(settings.after, each) != 0; });
    settings.after.insert(settings.after.end(), settings.after_any.begin(), settings.after_any.end());
    if (spec.id.empty()) spec.id = "job-" + to_hex(random_id() >> 24, 10);
    if (options.resumes && !find_submitted(looking, spec.id))
        std::fprintf(stderr, "peerd: warning: no earlier job %s is known, so --resume starts afresh, with a new journal\n",
                     spec.id.c_str());
    submission made;
    try {
        made = ask_daemon(looking, daemon, 30min, submit_job, spec, options.resumes);
    } catch (const covey::error& e) {
        throw covey::error(covey::errc::unreachable, words_of(e) + "; the job may have been recorded, so retry with --id " + spec.id);
    }
    if (made.job.spec.program != spec.program || made.job.spec.argv != spec.argv)
        std::fprintf(stderr, "peerd: job %s exists with another program or arguments, which are kept\n", spec.id.c_str());
    return made;
}

/// The main process gets this command's input or terminal.
int run_attached(submit_options job, bool has_terminal, const std::vector<std::string>& argv) {
    job.spec.settings.attachment = has_terminal ? "terminal" : "input";
    job.spec.max_requeues = 0;
    if (has_terminal) job.environment.insert(job.environment.begin(), "TERM=" + terminal_name());
    block_terminal_signals(false);
    observer looking(job.mesh, "peerd-submit", following_members());
    block_terminal_signals(true);
    held_job held(looking, submit_held_job(looking, job, argv));
    std::fprintf(stderr, "peerd: submitted job %s; it ends if this command does%s\n", held.id().c_str(),
                 has_terminal ? "" : " before its input");
    if (auto channel = held.attach({.kind = channel_request::type::input, .number = terminal_size()})) {
        try {
            use_channel(looking, std::move(channel), has_terminal);
        } catch (const covey::error& e) {
            std::fprintf(stderr, "peerd: %s\n", words_of(e).c_str());  // the job's end says the rest
        }
    }
    for (;;) {
        if (const std::optional<job_record> ended = held.wait(1h)) return report_job_end(*ended, job.mesh.json);
    }
}

int run_submit(const submit_command& options, const CLI::App& command) {
    const std::optional<std::vector<std::string>> argv = program_arguments(command);
    if (!argv) return misused;
    if (options.has_input || options.has_terminal) return run_attached(options.job, options.has_terminal, *argv);
    const mesh_options& mesh = options.job.mesh;
    observer looking(mesh, "peerd-submit", following_members());
    const submission made = send_submission(looking, options, *argv);
    const std::string& id = made.job.spec.id;
    const bool is_old = !made.is_new && made.job.has_ended();
    if (is_old) {
        std::fprintf(stderr, "peerd: job %s has already ended (%s)%s; to run it again, %s\n", id.c_str(), phase_name(made.job.phase),
                     options.detaches ? "" : ", and this is its old output",
                     made.job.phase == job_phase::succeeded ? "use another --id" : "add --resume");
    }
    if (options.detaches) {
        if (mesh.json) {
            print_json({{"job", id}, {"new", made.is_new}, {"state", phase_name(made.job.phase)}}, -1);
        } else {
            std::puts(id.c_str());
        }
        return worked;
    }
    if (!is_old)
        std::fprintf(stderr, "peerd: %s job %s; it outlives this command\n", made.is_new ? "submitted" : "attached to", id.c_str());
    const job_record ended = wait_for_job(looking, mesh, id, log_options());
    warn_of_unread_input(*argv);  // its writer may have been slow
    return report_job_end(ended, mesh.json);
}

/// Returns the stored form of the lines, and sets the tasks.
std::string read_lines_option(const std::string& path, array_settings& array) {
    std::ifstream file;
    if (path != "-") file.open(path, std::ios::binary);
    std::istream& in = path == "-" ? std::cin : file;
    std::string text, piece(std::size_t{1} << 20, '\0');
    while (in && text.size() <= task_lines::max_bytes)
        text.append(piece, 0, static_cast<std::size_t>(in.read(piece.data(), std::ssize(piece)).gcount()));
    try {
        if (in.bad() || (path != "-" && !file.is_open())) throw std::system_error(errno, std::generic_category(), "it cannot be read");
        task_lines lines = encode_task_lines(text);
        array.tasks = lines.tasks.text();
        return std::move(lines.stored);
    } catch (const std::runtime_error& e) {
        throw start_failure{"--each-line " + path + ": " + e.what(), misused};
    }
}

void add_array_options(CLI::App& command, submit_options& options) {
    array_settings& array = options.spec.settings.array;
    const auto set_tasks = [&array](const std::string& text) { array.tasks = text; };
    CLI::Option* const numbers =
        command
            .add_option_function<std::string>("--array", set_tasks,
                                              "Run it once for each number, such as 1-100, which replaces {task} in its arguments")
            ->type_name("NUMBERS")
            ->check(check_by(task_set::parse));
    CLI::Option* const lines =
        command
            .add_option("--each-line", options.lines_file,
                        "Run it once for each line, which replaces {line} or is the last argument; - reads standard input")
            ->type_name("FILE")
            ->excludes(numbers);
    for (CLI::Option* const each : {numbers, lines}) each->excludes("--peers", "--max-peers", "--ranks");
    const auto set_limit = [&array](unsigned count) { array.parallel = count; };
    command.add_option_function<unsigned>("--parallel", set_limit, "Most tasks of an array that run at a time")
        ->type_name("N")
        ->check(CLI::Range(1, 1000));
}

CLI::Option* add_job_count(CLI::App& command, const char* name, std::uint32_t& value, const char* help, unsigned min, unsigned max) {
    return command.add_option(name, value, help)->check(CLI::Range(min, max))->type_name("N")->capture_default_str();
}

CLI::Option* add_list(CLI::App& command, const char* name, std::vector<std::string>& values, const char* help, const char* type) {
    return command.add_option(name, values, help)->type_name(type)->allow_extra_args(false);
}

void add_duration(CLI::App& command, const char* name, setting& value, const char* help, unsigned min) {
    const auto keep = [&value](unsigned seconds) { value = seconds; };
    command.add_option_function<unsigned>(name, keep, help)
        ->type_name("DURATION")
        ->transform(as_seconds())
        ->check(CLI::Range(min, 1U << 30));
}

struct wait_command {
    mesh_options mesh;
    std::string id;
};

int run_wait(const wait_command& options) {
    observer looking(options.mesh, "peerd-wait", following_members());
    if (!find_submitted(looking, options.id))
        throw std::runtime_error("no job " + options.id + " was submitted; `peerd ps --all` lists the jobs");
    return report_job_end(wait_for_job(looking, options.mesh, options.id, std::nullopt), options.mesh.json);
}

}  // namespace

int report_job_end(const job_record& job, bool json) {
    if (json) {
        print_job_state(job);
    } else if (job.phase != job_phase::succeeded) {
        print_end_of_job(job);
        if (is_array(job.spec))
            std::fprintf(stderr, "peerd: `peerd rerun %s` runs the tasks that have not succeeded\n", job.spec.id.c_str());
    }
    return job.exit_code;
}

job_record submit_held_job(observer& looking, const submit_options& options, const std::vector<std::string>& argv) {
    require_attachment_support(looking);
    const submission made = send_submission(looking, {options}, argv);
    if (!made.is_new) throw std::runtime_error("job " + made.job.spec.id + " exists already; use another --id");
    return made.job;
}

void refuse_option_of_others(const CLI::App& command) {
    const std::vector<std::string> words = command.remaining();
    const std::string name = words.empty() ? "" : words[0].substr(0, words[0].find('='));
    if (!name.starts_with("--") || name == "--") return;
    const CLI::App* top = &command;
    while (top->get_parent() != nullptr) top = top->get_parent();
    const std::map<std::string, const char*> reasons{{"run", "its one job runs from this terminal, until it or this command ends"},
                                                     {"submit", "its job runs on the daemons, once and to its end"},
                                                     {"add", "a schedule starts its jobs by the clock, without a client"},
                                                     {"deploy", "an app's replicas are started, replaced and ended as its requests need"}};
    for (const char* const other : {"submit", "run", "deploy"}) {
        if (top->get_subcommand(other)->get_option_no_throw(name) != nullptr && reasons.contains(command.get_name()))
            throw start_failure{name + " is an option of `peerd " + other + "`, and not of this command: " + reasons.at(command.get_name()),
                                misused};
    }
}

std::optional<std::vector<std::string>> program_arguments(const CLI::App& command) {
    refuse_option_of_others(command);
    std::vector<std::string> argv = words_of_program(command);
    if (!argv.empty() && argv[0] == "--") argv.erase(argv.begin());
    const bool has_program = !argv.empty() && !argv[0].empty();
    if (has_program && argv[0][0] != '-') return argv;
    std::fprintf(stderr, "peerd: %s; the program and its arguments follow the options (see --help)\n",
                 has_program ? ("unknown option " + argv[0]).c_str() : "no program to run");
    return std::nullopt;
}

job_spec prepare_spec(observer& looking, covey::peer_id daemon, const submit_options& options, const std::vector<std::string>& argv) {
    job_spec spec = options.spec;
    spec.argv = argv;
    spec.by = own_name();
    spec.environment = job_environment(options.environment);
    covey::peer_config parsed;
    for (const std::string& each : options.resources) parsed.add_resource(each);
    for (const std::string& each : options.where) parsed.add_label(each);
    spec.needs.custom.insert(parsed.resources.begin(), parsed.resources.end());
    spec.where.insert(parsed.labels.begin(), parsed.labels.end());
    if (options.max_peers != 0 && options.max_peers < spec.peers) throw start_failure{"--max-peers must be at least -n", misused};
    if (options.max_peers != 0) spec.settings.max_peers = options.max_peers;
    spec.settings.secrets = options.secrets;
    if (has_ranks(spec)) {
        check_rank_environment(options.secrets);
        check_ranks_per_host_option(rank_range_of(spec), spec.settings.ranks_per_host.value_or(1));
        require_rank_support(looking, daemon, spec.settings.ranks_per_host.has_value());
    }
    bundle lines;
    if (!options.lines_file.empty()) {
        const std::string stored = read_lines_option(options.lines_file, spec.settings.array);
        hasher hash;
        hash.add(stored);
        spec.settings.array.lines = lines.hash = lines.program = hash.finish();
        lines.blobs.push_back({lines.hash, stored.size(), {}, stored});
        if (const std::string interpreter = interpreter_of_lines(spec.argv); !interpreter.empty()) {
            std::fprintf(stderr,
                         "peerd: warning: %s reads each line that replaces {line} in its script as code; use $COVEY_TASK_LINE there\n",
                         interpreter.c_str());
        }
    }
    if (spec.settings.array.parallel && !is_array(spec)) throw start_failure{"--parallel needs --array or --each-line", misused};
    // An earlier version would run the program once, and at once.
    const bool is_new_kind = has_third_format(spec) || !spec.settings.after_any.empty();
    for (const covey::member& each : is_new_kind ? state_daemons(looking) : std::vector<covey::member>()) {
        if (!each.label(job_format_label))
            throw std::runtime_error("daemon " + printable(each.name()) + " is too old for arrays and --after; upgrade its peerd");
        if (each.label(job_format_label) != "3") continue;
        if (!spec.settings.after_any.empty())
            throw std::runtime_error("daemon " + printable(each.name()) + " is too old for --after-any; upgrade its peerd");
        if (is_array(spec))
            std::fprintf(stderr, "peerd: warning: until daemon %s is upgraded, tasks there share their files and outputs\n",
                         printable(each.name()).c_str());
    }
    job_outline outline{spec.environment, has_ranks(spec)};
    for (const auto& [path, name] : spec.settings.volumes) outline.volumes.push_back(path);
    for (const auto& each : spec.settings.outputs) outline.outputs.push_back(each.first);
    const bundle files = collect_command_line(spec.argv, options.bundle, outline);
    prepare_volumes(looking, spec.settings, options.keeps_volume_versions);
    looking.self().run(send_bundle(daemon, files));
    spec.program = files.hash;
    spec.blobs = files.parts();
    if (!spec.settings.attachment) warn_of_unread_input(argv);
    if (lines.blobs.empty()) return spec;
    looking.self().run(send_bundle(daemon, lines));
    spec.blobs.push_back(lines.hash);
    return spec;
}

CLI::Option* add_ranks_per_host_option(CLI::App& command, const std::function<void(unsigned)>& keep) {
    return command.add_option_function<unsigned>("--ranks-per-host", keep, "Put exactly so many ranks on each daemon that gets any")
        ->type_name("N")
        ->check(CLI::Range(1U, max_ranks))
        ->needs("--ranks");
}

void check_ranks_per_host_option(rank_range range, std::uint64_t per_host) try {
    check_ranks_per_host(range, per_host);
} catch (const std::invalid_argument& e) {
    throw start_failure{e.what(), misused};
}

void add_secret_option(CLI::App& command, std::vector<std::string>& names) {
    command.add_option("--secret", names, "Secret to pass as the environment variable of that name; may be repeated")
        ->type_name("NAME")
        ->allow_extra_args(false)
        ->check(check_by(check_secret_name))
        ->check(check_by(check_job_variable));
}

void add_queue_options(CLI::App& command, submit_options& options) {
    job_spec& spec = options.spec;
    add_job_count(command, "--cpus", spec.needs.cpus, "CPUs to reserve for each process", 0, 1024);
    add_job_count(command, "--gpus", spec.needs.gpus, "GPUs for each process, which no other submitted job gets", 0, 1024);
    add_job_count(command, "--memory-mib", spec.needs.memory_mib, "Memory to reserve for each process", 0, 1u << 30)->transform(as_mib());
    add_list(command, "--resource", options.resources, "Custom resource for each process; may be repeated", "NAME=COUNT")
        ->check(check_by([](const std::string& text) { covey::peer_config().add_resource(text); }));
    add_list(command, "--where", options.where, "Label that its daemons must have; may be repeated", "NAME=VALUE")
        ->check(check_by([](const std::string& text) { covey::peer_config().add_label(text); }));
    command.add_option("--priority", spec.priority, "Queued jobs with a higher priority start first")
        ->type_name("N")
        ->capture_default_str();
    add_duration(command, "--time-limit", spec.settings.time_limit_s, "Stop each start after this time; it then fails with exit code 124",
                 1);
    add_secret_option(command, options.secrets);
    add_volume_options(command, spec.settings);
}

void add_submit_options(CLI::App& command, submit_options& options) {
    job_spec& spec = options.spec;
    command.prefix_command();
    add_job_count(command, "-n,--peers", spec.peers, "Number of processes, spread over the daemons", 1, 1024);
    command
        .add_option("--max-peers", options.max_peers,
                    "While work waits in the job, add workers on further daemons, up to so many processes")
        ->check(CLI::Range(1, 1024))
        ->type_name("N");
    const CLI::Option* const restarts =
        add_job_count(command, "--max-restarts,--restarts", spec.max_restarts,
                      "Restarts after the main process, a rank or a task has failed; --ranks raises the default to 3", 0, 1000000);
    add_job_count(command, "--requeues", spec.max_requeues, "Restarts after the daemon of the main process or of a rank was lost", 0,
                  1000000);
    const auto set_ranks = [&spec, restarts](const std::string& range) {
        spec.peers = spec.settings.ranks.emplace(parse_rank_range(range)).min;
        if (restarts->count() == 0) spec.max_restarts = default_rank_restarts;
    };
    command
        .add_option_function<std::string>("--ranks", set_ranks,
                                          "Start so many copies of any program as torchrun does, and restart all when one fails")
        ->type_name("N|MIN:MAX")
        ->check(check_by(parse_rank_range))
        ->excludes("--peers")
        ->excludes("--max-peers");
    add_ranks_per_host_option(command, [&spec](unsigned count) { spec.settings.ranks_per_host = count; });
    add_array_options(command, options);
    add_queue_options(command, options);
    add_duration(command, "--stop-grace", spec.settings.stop_grace_s, "Time between SIGTERM and SIGKILL (default 3s)", 0);
    add_list(command, "--env", options.environment, "Environment variable; NAME alone copies the local value; may be repeated",
             "NAME=VALUE")
        ->check(check_by(check_job_variable));
    add_bundle_options(command, options.bundle);
    add_mesh_options(command, options.mesh);
}

void add_submit(command_line& line) {
    const auto run = [&line](const submit_command& options) { return run_submit(options, *line.app.get_subcommand("submit")); };
    auto [submit, job] = line.add<submit_command>("submit", "Run a program as a job that the daemons own (peerd up --state-dir)", run);
    submit.footer(
        "The program and its arguments follow the options: peerd submit --id nightly --max-restarts 3 ./app --its options\n"
        "It prints the job's output and returns its exit code. Ctrl-C leaves the job running; `peerd stop ID` ends it.");
    submit.add_option("--id", job.job.spec.id, "The job's id; if that job exists, attach to it (default: a random one)")
        ->type_name("ID")
        ->check(check_by(check_job_id));
    submit.add_flag("-d,--detach", job.detaches, "Print the id and return once the job is recorded");
    submit.add_flag("--resume", job.resumes, "If the job has ended without success, run it again with this program and options")
        ->needs("--id");
    submit
        .add_option("--after", job.job.spec.settings.after, "Start only when that job has succeeded, and fail if it fails; may be repeated")
        ->type_name("ID")
        ->allow_extra_args(false)
        ->check(check_by(check_job_id));
    submit.add_option("--after-any", job.job.spec.settings.after_any, "Start only when that job has ended, in any way; may be repeated")
        ->type_name("ID")
        ->allow_extra_args(false)
        ->check(check_by(check_job_id));
    add_submit_options(submit, job.job);
    add_output_option(submit, job.job.spec.settings);
    for (CLI::Option* const each :
         {submit.add_flag("-i,--interactive", job.has_input, "Give the main process this command's standard input"),
          submit.add_flag("-t,--tty", job.has_terminal, "Give the main process this command's terminal")})
        each->excludes("--detach", "--resume", "--max-restarts", "--requeues", "--ranks", "--array", "--each-line");
    add_json_option(submit, job.job.mesh.json, "one object per line");

    auto [wait, awaited] = line.add<wait_command>("wait", "Wait for a submitted job to end, and return its exit code", run_wait);
    wait.add_option("JOB", awaited.id, "The job's id")->required()->check(check_by(check_job_id));
    add_mesh_options(wait, awaited.mesh, "a JSON object");
    add_rerun(line);
}

}  // namespace peerd
