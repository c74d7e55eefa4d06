// How commands describe a job: `submit`, `deploy` and `schedule add`.
#pragma once

#include <peerd/bundles/bundle.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/jobs/job_client.hpp>

#include <optional>
#include <string>
#include <vector>

namespace peerd {

struct submit_options {
    mesh_options mesh;
    job_spec spec;
    std::vector<std::string> environment;  ///< "NAME=value", or "NAME" for the local value
    std::vector<std::string> resources;    ///< "name=count"
    std::vector<std::string> where;        ///< "name=value"
    std::vector<std::string> secrets;
    bundle_options bundle;
    std::string lines_file;       ///< of --each-line
    std::uint32_t max_peers = 0;  ///< 0: the job does not grow
    bool keeps_volume_versions = false;
};

/// Adds the options that describe a job, and those of the mesh. The program and its arguments remain; see `program_arguments`.
void add_submit_options(CLI::App& command, submit_options& options);
/// Adds those of them that need the queue, such as --cpus and --volume.
void add_queue_options(CLI::App& command, submit_options& options);
/// Adds --files, --working-dir, --exclude, --library, --no-libraries, --image, --use-entrypoint, --conda, --pip and --rebuild.
void add_bundle_options(CLI::App& command, bundle_options& options);
/// Returns the words after the options. They begin with entry_point_word if that is what the options ask for.
std::vector<std::string> words_of_program(const CLI::App& command);
/// Call it after --ranks has been added.
CLI::Option* add_ranks_per_host_option(CLI::App& command, const std::function<void(unsigned)>& keep);
/// As check_ranks_per_host, but throws start_failure.
void check_ranks_per_host_option(rank_range range, std::uint64_t per_host);
/// Adds --secret.
void add_secret_option(CLI::App& command, std::vector<std::string>& names);
/// Adds --volume and --commit-every.
void add_volume_options(CLI::App& command, job_settings& settings);
void add_output_option(CLI::App& command, job_settings& settings);
/// Resolves the names of versions, and says which volumes are new. `keeps_versions`: the others get their latest. Throws if one is out of
/// reach, or a daemon is too old for them.
void prepare_volumes(observer& looking, job_settings& settings, bool keeps_versions);
/// Throws start_failure with the reason if the first remaining word is an option that only other commands for jobs have.
void refuse_option_of_others(const CLI::App& command);
/// Returns nothing, after printing the reason, if the command line names no program.
std::optional<std::vector<std::string>> program_arguments(const CLI::App& command);

/// Sends the program to the daemon unless it is cached there. Throws start_failure for a program that cannot be run.
job_spec prepare_spec(observer& looking, covey::peer_id daemon, const submit_options& options, const std::vector<std::string>& argv);
/// Submits a new job that this command is to hold.
job_record submit_held_job(observer& looking, const submit_options& options, const std::vector<std::string>& argv);
/// Adds `peerd rerun`.
void add_rerun(command_line& line);
/// Prints how a job has ended, and returns its exit code.
int report_job_end(const job_record& job, bool json);

}  // namespace peerd
