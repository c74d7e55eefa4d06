#include <peerd/cli/submit.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/attach/held_job.hpp>
#include <peerd/attach/terminal_client.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/hosting/rank_spread.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/log_follower.hpp>
#include <peerd/jobs/task_set.hpp>

#include <cstdio>

#include <sys/ioctl.h>
#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

struct submit_command : client::job_request {
    bool detaches = false;
    bool is_dry_run = false;
    bool has_input = false, has_terminal = false;
    bool accepts_all_starts = false;
};

/// The main process gets this command's input or terminal.
int run_attached(submit_options job, bool has_terminal, const std::vector<std::string>& argv) {
    job.spec.settings.attachment = has_terminal ? "terminal" : "input";
    job.spec.max_requeues = 0;
    if (has_terminal) job.environment.insert(job.environment.begin(), "TERM=" + terminal_name());
    if (has_terminal && isatty(STDIN_FILENO) == 0)
        warn_user("a terminal changes its input, and cuts long lines; use -i for input that is not typed");
    block_terminal_signals(false);
    observer looking(job.mesh, "peerd-submit", following_members());
    block_terminal_signals(true);
    held_job held(looking, submit_held_job(looking, job, argv));
    tell_user("submitted job ", held.id(), "; it ends if this command does", has_terminal ? "" : " before its input");
    const std::uint64_t hold = has_terminal ? 0 : held.log_hold_number();
    if (auto channel = held.attach({.kind = channel_request::type::input, .number = terminal_size(), .tunnel = hold})) {
        try {
            use_channel(looking, std::move(channel), has_terminal);
        } catch (const covey::error& e) {
            tell_user(words_of(e));  // the job's end says the rest
        }
    }
    for (;;) {
        if (const std::optional<job_record> ended = held.wait(1h)) return report_job_end(*ended, job.mesh.json);
    }
}

int run_submit(submit_command options, const CLI::App& command) {
    options.argv = program_arguments(command);
    options.job.given = given_options(command);
    if (options.is_dry_run) {
        observer looking(options.job.mesh, "peerd-submit");
        return report_dry_run(client::check(looking, options), options.job.mesh.json);
    }
    if (options.has_input || options.has_terminal) return run_attached(options.job, options.has_terminal, options.argv);
    const mesh_options& mesh = options.job.mesh;
    observer looking(mesh, "peerd-submit", following_members());
    if (options.job.spec.id.empty()) options.job.spec.id = client::new_job_id();
    std::optional<log_hold> hold;
    if (!options.detaches) hold.emplace(looking, options.job.spec.id);
    refuse_unread_input(options.job);
    // The output of a resumed job begins with this start.
    std::optional<job_record> earlier = options.resumes && hold ? client::find_resumable(looking, options.job.spec.id) : std::nullopt;
    if (earlier && (!earlier->has_ended() || earlier->phase == job_phase::succeeded)) earlier.reset();
    log_follower log(mesh.json, {.tail = earlier ? std::optional<std::size_t>(0) : std::nullopt,
                                 .hold = hold ? hold->number() : 0,
                                 .accepts_all_starts = options.accepts_all_starts});
    if (earlier) log.poll(looking, *earlier, state_daemons(looking), true);
    const submission made = client::submit(looking, options);
    const std::string& id = made.job.spec.id;
    const bool is_old = !made.is_new && made.job.has_ended();
    if (is_old) {
        tell_user("job ", id, " has already ended (", phase_name(made.job.phase), ")",
                  options.detaches ? "" : ", and this is its old output", "; to run it again, ",
                  made.job.phase == job_phase::succeeded ? "use another --id" : "add --resume");
    }
    if (options.detaches) {
        if (mesh.json) {
            print_json(result_json(made), -1);
        } else {
            std::puts(id.c_str());
        }
        return worked;
    }
    if (!is_old) tell_user(made.is_new ? "submitted" : "attached to", " job ", id, "; it outlives this command");
    const job_record ended = follow_job(looking, mesh, id, log);
    if (ended.phase == job_phase::succeeded) refuse_unread_input(options.job);  // its writer may have been slow
    return report_job_end(ended, mesh.json);
}

void check_task_numbers(const std::string& text) {
    task_set::parse(text);
    for (std::size_t at = 0; at + 1 < text.size(); ++at) {
        if (text[at] == '0' && std::isdigit(text[at + 1]) != 0 && (at == 0 || std::isdigit(text[at - 1]) == 0))
            throw std::runtime_error("{task} has no leading zeros; leave them out, or pipe `seq -w` to --each-line -");
    }
}

void add_array_options(CLI::App& command, submit_options& options) {
    array_settings& array = options.spec.settings.array;
    add_value(command, "--array", "NUMBERS", array.tasks,
              "Run it once for each number, such as 1-100, which replaces {task} in its arguments, --env and --output")
        ->check(check_by(check_task_numbers))
        ->excludes("--peers", "--max-peers", "--ranks");
    add_value(command, "--each-line", "FILE", options.lines_file,
              "Run it once for each line, which replaces {line} or is the last argument; - reads standard input")
        ->excludes("--array", "--peers", "--max-peers", "--ranks");
    add_count(command, "--parallel", array.parallel, "Most tasks of an array that run at a time", 1, 1000);
    add_count(command, "--max-failures", array.max_failures, "End an array when so many of its tasks have failed", 1, 1'000'000);
}

CLI::Option* add_job_count(CLI::App& command, const char* name, std::uint32_t& value, const char* help, unsigned min, unsigned max) {
    return add_count(command, name, value, help, min, max)->capture_default_str();
}

int run_wait(const subject_options& options) {
    observer looking(options.mesh, "peerd-wait", following_members());
    return report_job_end(client::await_job(looking, options.subject), options.mesh.json);
}

}  // namespace

int report_job_end(const job_record& job, bool json) {
    if (json) {
        print_json(result_json(job), -1);
    } else if (job.phase != job_phase::succeeded) {
        if (is_array(job.spec)) tell_user("`peerd rerun ", job.spec.id, "` runs the tasks that have not succeeded");
        print_end_of_job(job);
    }
    return job.exit_code;
}

job_record submit_held_job(observer& looking, const submit_options& options, const std::vector<std::string>& argv) {
    reconnect_timeout();  // a bad value is refused before there is a job
    const submission made = client::submit(looking, {options, argv});
    if (!made.is_new) throw_failure(failure_code::conflict, "job " + made.job.spec.id + " exists already", "use another --id");
    return made.job;
}

void refuse_option_of_others(const CLI::App& command) {
    const std::vector<std::string> words = command.remaining();
    const std::string name = words.empty() ? "" : words[0].substr(0, words[0].find('='));
    if (!name.starts_with("--") || name == "--") return;
    command_line others;  // this command may be the only one that is declared
    for (command_adder* const add : {add_submit, add_run, add_apps}) add(others);
    const std::map<std::string, const char*> reasons{{"run", "its one job runs from this terminal, until it or this command ends"},
                                                     {"submit", "its job runs on the daemons, once and to its end"},
                                                     {"add", "a schedule starts its jobs by the clock, without a client"},
                                                     {"deploy", "an app's replicas are started, replaced and ended as its requests need"}};
    for (const char* const other : {"submit", "run", "deploy"}) {
        if (others.app.get_subcommand(other)->get_option_no_throw(name) != nullptr && reasons.contains(command.get_name()))
            throw_misuse(name + " is an option of `peerd " + other + "`, and not of this command: " + reasons.at(command.get_name()));
    }
}

std::vector<std::string> program_arguments(const CLI::App& command) {
    refuse_option_of_others(command);
    std::vector<std::string> argv = words_of_program(command);
    if (!argv.empty() && argv[0] == "--") argv.erase(argv.begin());
    const bool has_program = !argv.empty() && !argv[0].empty();
    if (has_program && argv[0][0] != '-') return argv;
    throw_misuse((has_program ? "unknown option " + argv[0] : "no program to run") +
                 "; the program and its arguments follow the options (see --help)");
}

/// Reads nothing, because the input may be meant for a loop around this command.
void refuse_unread_input(const submit_options& options) {
    int bytes = 0;
    if (options.lines_file == "-" || options.lines_file == "/dev/stdin" || isatty(STDIN_FILENO) != 0 ||
        ioctl(STDIN_FILENO, FIONREAD, &bytes) != 0 || bytes <= 0)
        return;
    throw_misuse("the program does not get this command's standard input; use `peerd submit -i` or --files, or else add < /dev/null");
}

void add_all_starts_option(CLI::App& command, bool& accepts_all_starts) {
    command.add_flag("--all-starts", accepts_all_starts, "Do not fail if a restart has repeated output in a pipe or file");
}

std::set<std::string> given_options(const CLI::App& command) {
    std::set<std::string> names;
    for (const CLI::Option* const each : command.get_options()) {
        if (each->count() != 0) names.insert(each->get_name());
    }
    return names;
}

void add_dry_run_option(CLI::App& command, bool& is_dry_run) {
    command.add_flag("--dry-run", is_dry_run,
                     "Check the request, build its image and list what it would send, but change nothing in the cluster");
}

nlohmann::json sent_json(const sent_items& sent) {
    nlohmann::json all = nlohmann::json::array();
    for (const sent_item& each : sent) all.push_back({{"kind", each.kind}, {"name", each.name}, {"bytes", each.bytes}});
    return all;
}

int report_dry_run(const sent_items& sent, bool json) {
    if (json) {
        print_json(nlohmann::json{{"dry_run", true}, {"sent", sent_json(sent)}}, -1);
        return worked;
    }
    std::printf("%-8s %12s  %s\n", "SENDS", "BYTES", "NAME");
    for (const sent_item& each : sent)
        std::printf("%-8s %12s  %s\n", each.kind.c_str(), std::to_string(each.bytes).c_str(), printable(each.name).c_str());
    std::puts("the request is valid; nothing was changed");
    return worked;
}

void add_secret_option(CLI::App& command, std::vector<std::string>& names) {
    add_list(command, "--secret", "NAME", names, "Secret to pass as the environment variable of that name; may be repeated")
        ->check(check_by(check_secret_name))
        ->check(check_by(check_job_variable));
}

void add_queue_options(CLI::App& command, submit_options& options) {
    job_spec& spec = options.spec;
    add_job_count(command, "--cpus", spec.needs.cpus, "CPUs to reserve for each process", 0, 1024);
    add_job_count(command, "--gpus", spec.needs.gpus, "GPUs for each process, which no other submitted job gets", 0, 1024);
    add_job_count(command, "--memory-mib", spec.needs.memory_mib, "Memory to reserve for each process", 0, 1u << 30)->transform(as_mib());
    add_list(command, "--resource", "NAME=COUNT", options.resources, "Custom resource for each process; may be repeated")
        ->check(check_resource);
    add_list(command, "--where", "NAME=VALUE", options.where, "Label that its daemons must have; may be repeated")->check(check_label);
    add_value(command, "--priority", "N", spec.priority, "Queued jobs with a higher priority start first")->capture_default_str();
    add_duration(command, "--time-limit", spec.settings.time_limit_s, "Stop each start after this time; it then fails with exit code 124",
                 1, 1U << 30);
    add_secret_option(command, options.secrets);
    add_volume_options(command, spec.settings);
}

void add_submit_options(CLI::App& command, submit_options& options) {
    job_spec& spec = options.spec;
    command.prefix_command();
    add_job_count(command, "-n,--peers", spec.peers, "Number of processes, spread over the daemons", 1, 1024);
    add_count(command, "--max-peers", options.max_peers,
              "While work waits in the job, add workers on further daemons, up to so many processes", 1, 1024);
    add_job_count(command, "--max-restarts", spec.max_restarts, "Restarts after the main process, a rank or a task has failed", 0, 1000000);
    add_job_count(command, "--requeues", spec.max_requeues, "Restarts after the daemon of the main process or of a rank was lost", 0,
                  1000000);
    const auto set_ranks = [&spec](const std::string& range) { spec.peers = spec.settings.ranks.emplace(parse_rank_range(range)).min; };
    command
        .add_option_function<std::string>("--ranks", set_ranks,
                                          "Start so many copies of any program as torchrun does, and end all when one fails")
        ->type_name("N|MIN:MAX")
        ->check(check_by(parse_rank_range))
        ->excludes("--peers", "--max-peers");
    add_ranks_per_host_option(command, spec.settings.ranks_per_host);
    add_array_options(command, options);
    add_queue_options(command, options);
    add_duration(command, "--stop-grace", spec.settings.stop_grace_s, "Time between SIGTERM and SIGKILL (default 3s)", 0, 1U << 30);
    add_list(command, "--env", "NAME=VALUE", options.environment,
             "Environment variable; NAME alone copies the local value; may be repeated")
        ->check(check_by(check_job_variable));
    add_env_file_option(command, options.environment);
    add_bundle_options(command, options.bundle);
}

void add_request_options(CLI::App& command, client::job_request& request) {
    add_value(command, "--id", "ID", request.job.spec.id, "The job's id; the same request attaches to it again (default: a random one)")
        ->check(check_by(check_job_id));
    command
        .add_flag("--resume", request.resumes,
                  "If the job has ended without success, run it again with this program; options that are not given are kept")
        ->needs("--id");
    command.add_flag("--replace", request.job.replaces, "Drop the options that are not given again")->needs("--resume");
    add_list(command, "--after", "ID", request.job.spec.settings.after,
             "Start only when that job has succeeded, and fail if it fails; may be repeated")
        ->check(check_by(check_job_id));
    add_list(command, "--after-any", "ID", request.job.spec.settings.after_any,
             "Start only when that job has ended, in any way; may be repeated")
        ->check(check_by(check_job_id));
    add_value(command, "--after-each", "ID", request.job.spec.settings.array.after_each,
              "Start each task only when the task with its number in that array has succeeded")
        ->check(check_by(check_job_id));
    add_submit_options(command, request.job);
    add_result_options(command, request.job.spec.settings);
}

void add_submit(command_line& line) {
    auto [submit, job] =
        line.add<submit_command>("submit", "Run a program as a job that the daemons own (peerd up --state-dir)", run_submit);
    submit.footer(
        "The program and its arguments follow the options: peerd submit --id nightly --max-restarts 3 ./app --its options\n"
        "It prints the job's output and returns its exit code. Ctrl-C leaves the job running; `peerd stop ID` ends it.");
    add_request_options(submit, job);
    submit.add_flag("-d,--detach", job.detaches, "Print the id and return once the job is recorded");
    add_all_starts_option(submit, job.accepts_all_starts);
    add_dry_run_option(submit, job.is_dry_run);
    add_mesh_options(submit, job.job.mesh);
    for (CLI::Option* const each :
         {submit.add_flag("-i,--interactive", job.has_input, "Give the main process this command's standard input"),
          submit.add_flag("-t,--tty", job.has_terminal, "Give the main process this command's terminal")})
        each->excludes("--detach", "--resume", "--max-restarts", "--requeues", "--ranks", "--array", "--each-line");
    add_json_option(submit, job.job.mesh.json, "one object per line");

    auto [wait, awaited] = line.add<subject_options>("wait", "Wait for a submitted job to end, and return its exit code", run_wait);
    wait.add_option("JOB", awaited.subject, "The job's id")->required()->check(check_by(check_job_id));
    add_mesh_options(wait, awaited.mesh, "a JSON object");
}

}  // namespace peerd
