// How peerd's commands are declared, each next to its code, with options that mean the same everywhere; and how peerd ends.
#pragma once

#include <peerd/common/options.hpp>
#include <peerd/common/text.hpp>

#include <covey/core/detail/setting_text.hpp>

#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace peerd {

struct up_options;
struct view_options;

/// Of all commands. `run` gives that of the program instead, and 126, 127 or 128 + a signal as shells do.
enum exit_code : int {
    worked = 0,
    failed = 1,     ///< a line on standard error says why
    misused = 2,    ///< the command line cannot be meant; nothing was done
    no_answer = 3,  ///< no member answers at the address: another time it may
};

/// The parser, and what it found is to be done.
struct command_line {
    template <class Options>
    struct command {
        CLI::App& syntax;
        Options& options;  ///< as they are by default, until the command line is read
    };

    CLI::App app{"peerd launches covey programs and monitors running meshes.", "peerd"};
    std::function<int()> chosen;  ///< gives the exit code

    /// A command, or one of a group of them. `run(options)` is called when it was chosen.
    template <class Options, class Run>
    command<Options> add(CLI::App& group, const char* name, const char* help, Run run) {
        const auto options = std::make_shared<Options>();
        CLI::App* const syntax = group.add_subcommand(name, help);
        syntax->callback([this, options, run] { chosen = [options, run] { return run(*options); }; });
        return {*syntax, *options};
    }
    template <class Options, class Run>
    command<Options> add(const char* name, const char* help, Run run) {
        return add<Options>(app, name, help, std::move(run));
    }
};

/// What a command lists, as a table for people and as an array for --json.
struct result_table {
    explicit result_table(std::vector<std::string> headings) : rows(1, std::move(headings)) {}
    void print(bool as_json) const { as_json ? print_json(objects) : print_columns(rows); }

    std::vector<std::vector<std::string>> rows;
    nlohmann::json objects = nlohmann::json::array();
};

/// Returns the path of a program that comes with peerd. Throws std::runtime_error if it is neither beside it nor in PATH.
std::string find_own_program(const std::string& name);

/// --json. `what`: "a JSON array".
void add_json_option(CLI::App& command, bool& json, const char* what);
/// Certificates and the cluster's name.
void add_certificate_options(CLI::App& command, mesh_options& options);
/// The same, and the key.
void add_trust_options(CLI::App& command, mesh_options& options);
/// The same, and the member to ask. What is not given comes from the current login. With `json`, also that option.
void add_mesh_options(CLI::App& command, mesh_options& options, const char* json = nullptr);
/// The same, and --job.
void add_view_options(CLI::App& command, view_options& options);

/// Adds those of `peerd up`.
void add_up_options(CLI::App& command, up_options& options);
/// Adds the commands `share` and `unshare` to the group `volume` or `secret`.
void add_share_commands(command_line& line, CLI::App& group);

/// For CLI::Option::transform: accepts HOST:PORT or HOST.
CLI::Validator as_address(std::uint16_t port = covey::detail::default_port);
/// For CLI::Option::transform: converts a duration to seconds and a size to MiB, rounded up. A number alone already has that unit.
CLI::Validator as_seconds();
CLI::Validator as_mib();
/// For CLI::Option::check: wraps a function that throws for texts that it does not take.
template <class F>
std::function<std::string(const std::string&)> check_by(F f) {
    return [f](const std::string& text) -> std::string {
        try {
            f(text);
        } catch (const std::exception& e) {
            return e.what();
        }
        return {};
    };
}

/// Adds an option whose value --help calls `type`. If it is not given, it comes from the environment `variable`, if any.
template <class T>
CLI::Option* add_value(CLI::App& command, const char* name, const char* type, T& value, const char* help, const char* variable = "") {
    return command.add_option(name, value, help)->type_name(type)->envname(variable);
}
/// Adds one for a duration in that range of seconds, whose default --help shows.
inline CLI::Option* add_seconds(CLI::App& command, const char* name, unsigned& value, const char* help, const CLI::Range& range) {
    return add_value(command, name, "S", value, help)->transform(as_seconds())->check(range)->capture_default_str();
}

/// Each adds a command, or a few that belong together.
using command_adder = void(command_line& line);
command_adder add_run, add_submit, add_ps, add_jobs, add_exec, add_sandbox;
command_adder add_apps, add_schedules, add_secrets, add_control;
command_adder add_volumes, add_journals;
command_adder add_up, add_autoscale, add_drain, add_members, add_state;
command_adder add_top, add_calls, add_stack, add_names, add_dashboard, add_trace;
command_adder add_setup, add_accounts, add_quotas, add_audit, add_keys, add_certs;
command_adder add_fabric, add_settings, add_doctor, add_completion;

/// What the last of `words`, those of a command line behind `peerd`, may become. A line is a word, or word, tab and help, or one of
///   :files   :directories   :programs   any of these
///   :command N                          it is the command line of another program, that begins with words[N]
void print_words(const CLI::App& app, const std::vector<std::string>& words);

}  // namespace peerd
