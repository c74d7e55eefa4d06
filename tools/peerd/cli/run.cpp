// `peerd run`.
#include <peerd/cli/logins.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/callers.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/launch/ranks.hpp>
#include <peerd/launch/run_options.hpp>
#include <peerd/remote/rank_machines.hpp>

namespace peerd {

namespace {

struct run_command {
    job_options job;
    across_options across;
};

void add_run_option(CLI::App& command, const run_option& what, job_options& job) {
    const std::string names(what.names), help(what.help);
    CLI::Option* const option = what.flag != nullptr   ? command.add_flag(names, job.*what.flag, help)
                                : what.text != nullptr ? command.add_option(names, job.*what.text, help)
                                                       : command.add_option(names, job.*what.number, help);
    option->type_name(std::string(what.value_name));
    if (what.variable != nullptr) option->envname(what.variable);
    if (what.value_name == "S") option->transform(as_seconds());
    if (what.number != nullptr) option->check(CLI::Range(what.min, what.max));
    if (what.number != nullptr && job.*what.number != 0) option->capture_default_str();
}

}  // namespace

void add_run(command_line& line) {
    const auto run = [&line](run_command chosen) -> int {
        const CLI::App* const command = line.app.get_subcommand("run");
        const auto is_given = [command](const char* name) { return command->count(name) != 0; };
        if (!complete_job(chosen.job, command->remaining(), is_given, "peerd run")) return misused;
        const char* const usual_key = std::getenv("COVEY_KEY_FILE");
        if (!chosen.across.mesh.address.empty())
            chosen.across.mesh.key_file =
                !chosen.job.key_file.empty() || usual_key == nullptr ? std::exchange(chosen.job.key_file, {}) : usual_key;
        if (!chosen.across.mesh.address.empty()) {
            use_login(chosen.across.mesh, true, is_given("--cluster"));
            if (is_user_of(chosen.across.mesh)) throw std::runtime_error("not allowed: a user starts programs with `peerd submit`");
        }
        if (!chosen.job.ranks.empty()) {
            check_rank_environment(chosen.across.environment);
            check_ranks_per_host_option(parse_rank_range(chosen.job.ranks), std::max(chosen.across.ranks_per_host, 1U));
            if (!chosen.across.mesh.address.empty()) return run_ranks_across(chosen.job, chosen.across);
        }
        if (!chosen.across.mesh.address.empty()) return run_across(chosen.job, chosen.across, is_given("--peers"));
        use_local_image(chosen.job, chosen.across.bundle, false);
        chosen.job.adjust = [in_image = chosen.job.adjust, variables = job_environment(chosen.across.environment)](program& what) {
            what.environment.insert(what.environment.end(), variables.begin(), variables.end());
            if (in_image) in_image(what);
        };
        return run_job(chosen.job);
    };
    auto [command, options] =
        line.add<run_command>("run", "Start a program as several processes of one mesh, here or on several machines", run);
    command.footer(std::string("The program and its arguments follow the options: peerd run -n 4 ./app --its options\n") + run_help);
    command.prefix_command();
    for (const run_option& each : run_options) add_run_option(command, each, options.job);
    across_options& across = options.across;
    across.mesh.address.clear();
    command
        .add_option("--address", across.mesh.address,
                    "Run on the machines of this member's mesh; --key-file is that mesh's key, and the job gets a new one")
        ->type_name("HOST:PORT")
        ->transform(as_address());
    command
        .add_option("--env", across.environment,
                    "Environment variable, with --address only for remote peers; NAME alone copies the local value; may be repeated")
        ->type_name("NAME=VALUE")
        ->check(check_by(variable_name))
        ->allow_extra_args(false);
    add_ranks_per_host_option(command, [&across](unsigned count) { across.ranks_per_host = count; })->needs("--address");
    add_bundle_options(command, across.bundle);
    for (const char* const name : {"--files", "--working-dir"}) command.get_option(name)->needs("--address");
    add_certificate_options(command, across.mesh);
}

}  // namespace peerd
