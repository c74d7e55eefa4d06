// How peerd's commands are declared, each next to its code, with options that mean the same everywhere; and how peerd ends.
#pragma once

#include <peerd/client/requests.hpp>

#include <covey/core/detail/setting_text.hpp>

#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace peerd {

class storage_client;
struct storage_options;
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

    /// A command, or one of a group of them. `run(options)` or `run(options, syntax)` is called when it was chosen.
    template <class Options, class Run>
    command<Options> add(CLI::App& group, const char* name, const char* help, Run run) {
        const auto options = std::make_shared<Options>();
        CLI::App* const syntax = group.add_subcommand(name, help);
        const auto start = [options, run, syntax]() -> int {
            if constexpr (std::invocable<Run, Options&>) {
                return run(*options);
            } else {
                return run(*options, *syntax);
            }
        };
        syntax->callback([this, start] { chosen = start; });
        return {*syntax, *options};
    }
    template <class Options, class Run>
    command<Options> add(const char* name, const char* help, Run run) {
        return add<Options>(app, name, help, std::move(run));
    }
    CLI::App& add_group(const char* name, const char* help) { return *app.add_subcommand(name, help)->require_subcommand(1); }
};

/// Of a command with one argument.
struct subject_options {
    mesh_options mesh;
    std::string subject;
};

/// What a command lists, as a table for people and as an array for --json.
struct result_table {
    explicit result_table(std::vector<std::string> headings) : rows(1, std::move(headings)) {}
    void print(bool as_json) const { as_json ? print_json(objects) : print_columns(rows); }

    std::vector<std::vector<std::string>> rows;
    nlohmann::json objects = nlohmann::json::array();
};

/// Prints an array of objects as JSON, or those of their fields as a table.
void print_listing(const nlohmann::json& all, std::initializer_list<const char*> columns, bool as_json);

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
/// Adds a command with the options of the mesh and --daemon, and with --json if it `lists`.
command_line::command<storage_options> add_storage_command(command_line& line, CLI::App& group, const char* name, const char* help,
                                                           void (*run)(storage_client&, const storage_options&), bool lists);
/// Adds the commands `share` and `unshare` to the group `volume` or `secret`.
void add_share_commands(command_line& line, CLI::App& group);

/// For CLI::Option::transform: accepts HOST:PORT or HOST.
CLI::Validator as_address(std::uint16_t port = covey::detail::default_port);
/// For CLI::Option::transform: converts a duration to seconds and a size to MiB, rounded up. A number alone already has that unit.
CLI::Validator as_seconds();
CLI::Validator as_mib();
/// For CLI::Option::check.
std::string check_label(const std::string& text);
std::string check_resource(const std::string& text);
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
/// The same for a value that stays empty unless the option is given. A number has 32 bits.
template <class T>
CLI::Option* add_value(CLI::App& command, const char* name, const char* type, std::optional<T>& value, const char* help) {
    using given = std::conditional_t<std::is_integral_v<T>, std::uint32_t, T>;
    return command.add_option_function<given>(name, [&value](const given& read) { value = read; }, help)->type_name(type);
}
/// Adds one that takes one value each time that it is given.
inline CLI::Option* add_list(CLI::App& command, const char* name, const char* type, std::vector<std::string>& values, const char* help) {
    return add_value(command, name, type, values, help)->allow_extra_args(false);
}
CLI::Option* add_count(CLI::App& command, const char* name, auto& value, const char* help, unsigned min, unsigned max) {
    return add_value(command, name, "N", value, help)->check(CLI::Range(min, max));
}
CLI::Option* add_duration(CLI::App& command, const char* name, auto& value, const char* help, unsigned min_s, unsigned max_s) {
    return add_value(command, name, "DURATION", value, help)->transform(as_seconds())->check(CLI::Range(min_s, max_s));
}
/// Adds one for a duration in that range of seconds, whose default --help shows.
inline CLI::Option* add_seconds(CLI::App& command, const char* name, unsigned& value, const char* help, const CLI::Range& range) {
    return add_value(command, name, "S", value, help)->transform(as_seconds())->check(range)->capture_default_str();
}

/// Each adds a command, or a few that belong together.
using command_adder = void(command_line& line);
command_adder add_run, add_submit, add_rerun, add_ps, add_jobs, add_exec, add_sandbox;
command_adder add_apps, add_schedules, add_secrets, add_control;
command_adder add_volumes, add_journals;
command_adder add_up, add_autoscale, add_drain, add_members, add_state;
command_adder add_top, add_calls, add_stack, add_names, add_dashboard, add_trace;
command_adder add_setup, add_accounts, add_quotas, add_audit, add_keys, add_certs;
command_adder add_fabric, add_settings, add_doctor, add_completion;

/// Makes --help state ranges, defaults and aliases in words, wrapped at 100 columns. Only commands that are added later inherit this.
void use_plain_help(CLI::App& app);
/// Replaces this process with Python if the arguments are `deploy` and a Python file, without --name. Otherwise it returns.
/// Throws std::system_error if Python cannot be started.
void deploy_python_app_if_asked(const std::vector<std::string>& arguments);

/// What the last of `words`, those of a command line behind `peerd`, may become. A line is a word, or word, tab and help, or one of
///   :files   :directories   :programs   any of these
///   :command N                          it is the command line of another program, that begins with words[N]
void print_words(const CLI::App& app, const std::vector<std::string>& words);

}  // namespace peerd
