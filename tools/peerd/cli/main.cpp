// peerd: starts the processes of a job, keeps a machine in a mesh, looks at a mesh, makes and exchanges keys, makes certificates.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/cli/logins.hpp>

#include <covey/core/config.hpp>
#include <covey/core/detail/variables.hpp>
#include <covey/core/error.hpp>

#include <algorithm>
#include <cstdio>
#include <exception>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace {

constexpr const char* footer = R"(examples:
  peerd run -n 4 ./app --its options     four processes of ./app on this machine, one mesh
  peerd init                             a new cluster; it prints the `peerd join` for further machines
  peerd invite alice                     prints the `peerd login` for a person
  peerd keygen cluster.key               or by hand: a key, to be copied to every machine
  peerd up --bind 10.0.0.1:7400 --key-file cluster.key
                                         this machine's member, until Ctrl-C
  peerd up --bind 10.0.0.2:7400 --join 10.0.0.1:7400 --key-file cluster.key
                                         on a second machine
  peerd run --address 10.0.0.1:7400 --key-file cluster.key ./app
                                         a process on each machine whose peerd up has --deploy
  export COVEY_ADDRESS=10.0.0.1:7400 COVEY_KEY_FILE=cluster.key
                                         then the commands that query a mesh need no options:
  peerd submit --id nightly ./app        a job that outlives this command; needs peerd up --state-dir
  peerd deploy app.py                    keep the functions of a covey.App under their names
  peerd autoscale cluster.toml           start and stop nodes as jobs need them
  peerd top                              members, load and calls, live
  peerd members                          list the members; --json for scripts
  peerd calls                            call statistics by function
  peerd why                              waiting calls and the reasons
  peerd stack                            running calls and their age
  peerd dashboard                        web dashboard and Prometheus metrics
  peerd keys list                        each member's keys; see also keys install, use, remove
  peerd certs authority ca               an authority; then for each machine: peerd certs issue ca NAME
  source <(peerd completion bash)        the Tab key completes commands, options and files; also for zsh and fish

exit codes:
  0  success
  1  failure; the reason is on standard error
  2  invalid command line; nothing was done
  3  no member answers at that address; a retry may succeed
  peerd run, submit, wait: the program's exit code; 126: not executable, 127: not found, 128 + n: killed by signal n)";

/// What is wrong, and whose --help tells more.
peerd::failure_report describe_misuse(const CLI::App* app, const CLI::Error& e) {
    std::string command = "peerd", what = e.what();
    for (; !app->get_subcommands().empty(); command += " " + app->get_name()) app = app->get_subcommands().front();
    const std::vector<const CLI::App*> commands = app->get_subcommands([](const CLI::App*) { return true; });
    if (!commands.empty() && e.get_name() == "RequiredError") {
        const std::vector<std::string> unknown = app->remaining();
        what = unknown.empty() ? "a command is missing; commands:" : "unknown command \"" + unknown.front() + "\"; commands:";
        for (const CLI::App* const each : commands) what += (each == commands.front() ? " " : ", ") + each->get_name();
    }
    if (commands.empty() && (e.get_name() == "RequiredError" || e.get_name() == "RequiresError")) {
        // The value of a mistyped option is taken for the program, which hides the options after it.
        const std::vector<std::string> rest = app->remaining();
        if (!rest.empty() && rest[0].starts_with('-') && rest[0] != "--") what = "unknown option " + rest[0];
    }
    const std::string remedy = "see " + command + " --help";
    return {peerd::failure_code::bad_argument, what, remedy, what + "; " + remedy};
}

bool has_json_option(const CLI::App* app) {
    while (!app->get_subcommands().empty()) app = app->get_subcommands().front();
    return app->get_option_no_throw("--json") != nullptr && app->count("--json") != 0;
}

/// The library's errors name what programs set; here there are options for that.
const char* option_for(const std::error_code& code) {
    if (code == covey::errc::wrong_cluster) return " (select the cluster with --cluster NAME)";
    if (code == covey::errc::insecure_bind) return " (here: --key-file FILE)";
    return "";
}

/// CLI11 ends a command at "--" unless it lacks a positional argument. So each command that takes a program gets one that nothing fills.
void accept_separator(CLI::App& group) {
    for (CLI::App* const command : group.get_subcommands([](CLI::App*) { return true; })) {
        accept_separator(*command);
        if (!command->get_prefix_command()) continue;
        command->validate_positionals();
        command->add_option("PROGRAM")->check([](const std::string&) { return std::string("it remains"); });
    }
}

/// Adds commands that --help lists under one heading.
void add_group(peerd::command_line& line, const char* heading, std::initializer_list<peerd::command_adder*> adders) {
    const auto commands = [&line] { return line.app.get_subcommands([](CLI::App*) { return true; }); };
    std::size_t next = commands().size();
    for (peerd::command_adder* const add : adders) add(line);
    for (const std::vector<CLI::App*> all = commands(); next < all.size(); ++next) all[next]->group(heading);
}

/// Declaring all commands takes longer than many of them run. Those that scripts repeat need no other's declarations.
void add_commands(peerd::command_line& line, std::string_view first_argument) {
    using namespace peerd;
    if (first_argument == "control") return add_control(line);  // for the Python package, so --help does not list it
    if (first_argument == "--version") return;
    const std::pair<std::string_view, command_adder*> repeated[] = {
        {"run", add_run},   {"submit", add_submit}, {"wait", add_submit},    {"ps", add_ps},       {"logs", add_jobs},
        {"stop", add_jobs}, {"app", add_apps},      {"volume", add_volumes}, {"state", add_state}, {"members", add_members}};
    for (const auto& [name, add] : repeated) {
        if (name == first_argument) return add(line);
    }
    add_group(line, "Jobs", {add_run, add_submit, add_rerun, add_ps, add_jobs, add_exec, add_sandbox});
    add_group(line, "Services", {add_apps, add_schedules, add_secrets});
    add_group(line, "Storage", {add_volumes, add_journals});
    add_group(line, "Cluster", {add_setup, add_up, add_autoscale, add_drain, add_members, add_state, add_quotas});
    add_group(line, "Monitoring", {add_top, add_calls, add_stack, add_names, add_dashboard, add_trace});
    add_group(line, "Security", {add_accounts, add_audit, add_keys, add_certs});
    add_group(line, "Setup", {add_fabric, add_settings, add_doctor, add_completion});
}

int run(int argc, char** argv, bool& json) {
    peerd::command_line line;
    peerd::use_plain_help(line.app);
    line.app.set_version_flag("--version", "peerd " COVEY_VERSION);
    line.app.require_subcommand(1);
    using namespace peerd;
    add_commands(line, argc > 1 ? argv[1] : "");
    line.app.footer(footer);  // after the commands, which would inherit it

    if (argc > 2 && argv[1] == std::string_view("__complete")) {  // a shell asks
        print_words(line.app, {argv + 2, argv + argc});
        return worked;
    }
    if (std::find(argv, argv + argc, std::string_view("--")) != argv + argc) accept_separator(line.app);
    std::vector<std::string> arguments(argv + std::min(argc, 1), argv + argc);
    if (argc > 1 && arguments[0] == "up") {
        arguments = with_remembered_options({argv + 2, argv + argc});
        arguments.insert(arguments.begin(), "up");
    }
    deploy_python_app_if_asked(arguments);
    std::reverse(arguments.begin(), arguments.end());  // as CLI11 takes them
    try {
        line.app.parse(arguments);
    } catch (const CLI::ParseError& e) {
        if (e.get_exit_code() == 0) return line.app.exit(e);
        print_failure(describe_misuse(&line.app, e), has_json_option(&line.app));
        return misused;
    } catch (const std::exception&) {
        json = has_json_option(&line.app);
        throw;
    }
    json = has_json_option(&line.app);
    if (line.app.get_subcommands().front()->get_name() != "run") covey::detail::warn_of_misspelt_variables();  // a program warns by itself
    return line.chosen();
}

}  // namespace

int main(int argc, char** argv) {
    int code = peerd::failed;
    bool json = false;
    try {
        code = run(argc, argv, json);
    } catch (const covey::error& e) {
        peerd::failure_report failure = peerd::current_failure();
        failure.message += option_for(e.code());
        peerd::print_failure(failure, json);
        if (e.code() == covey::errc::unreachable) code = peerd::no_answer;
        if (code == peerd::no_answer && peerd::is_machine_without_login())
            std::fputs("peerd: this machine has joined a cluster, but you have no login for it; ask for `peerd invite NAME`\n", stderr);
    } catch (const peerd::start_failure& failure) {
        peerd::print_failure(peerd::current_failure(), json);
        code = failure.exit_code;
    } catch (const std::exception&) {
        peerd::print_failure(peerd::current_failure(), json);
    }
    if (std::fflush(stdout) != 0 || std::ferror(stdout) != 0) {
        std::perror("peerd: cannot write the output");
        if (code == peerd::worked) code = peerd::failed;
    }
    return code;
}
