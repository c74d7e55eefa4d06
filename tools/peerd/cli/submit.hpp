// How commands describe a job: `submit`, `deploy` and `schedule add`.
#pragma once

#include <peerd/cli/command_line.hpp>
#include <peerd/client/apps.hpp>
#include <peerd/client/jobs.hpp>
#include <peerd/client/schedules.hpp>
#include <peerd/launch/ranks.hpp>

#include <optional>
#include <string>
#include <vector>

namespace peerd {

/// These add the options of a whole request, without those of the mesh. `peerd control` reads its requests with them too. @{
void add_request_options(CLI::App& command, client::job_request& request);
void add_request_options(CLI::App& command, client::schedule_request& request);
void add_request_options(CLI::App& command, app_options& options);
/// @}

/// Adds the options that describe a job. The program and its arguments remain; see `program_arguments`.
void add_submit_options(CLI::App& command, submit_options& options);
/// Adds those of them that need the queue, such as --cpus and --volume.
void add_queue_options(CLI::App& command, submit_options& options);
/// Call it after --env has been added, whose list and check it shares. `names` gets those that the files have added.
void add_env_file_option(CLI::App& command, std::vector<std::string>& environment, std::vector<std::string>* names = nullptr);
/// Adds --files, --working-dir, --host-dir, --exclude, --library, --no-libraries, --image, --use-entrypoint, --conda, --pip and --rebuild.
void add_bundle_options(CLI::App& command, bundle_options& options);
/// Returns the words after the options. They begin with entry_point_word if that is what the options ask for.
std::vector<std::string> words_of_program(const CLI::App& command);
/// Call it after --ranks has been added.
CLI::Option* add_ranks_per_host_option(CLI::App& command, auto& count) {
    return add_count(command, "--ranks-per-host", count, "Put exactly so many ranks on each daemon that gets any", 1, max_ranks)
        ->needs("--ranks");
}
void add_gateway_options(CLI::App& command, gateway_settings& settings);
/// Adds --secret.
void add_secret_option(CLI::App& command, std::vector<std::string>& names);
/// Adds --volume and --commit-every.
void add_volume_options(CLI::App& command, job_settings& settings);
/// Adds --output and --helpers.
void add_result_options(CLI::App& command, job_settings& settings);
void add_output_option(CLI::App& command, job_settings& settings);
/// Throws start_failure with the reason if the first remaining word is an option that only other commands for jobs have.
void refuse_option_of_others(const CLI::App& command);
/// Throws start_failure if the command line names no program.
std::vector<std::string> program_arguments(const CLI::App& command);
void add_dry_run_option(CLI::App& command, bool& is_dry_run);
/// Says that the checks have passed, and returns the exit code.
int report_dry_run(const sent_items& sent, bool json);
nlohmann::json sent_json(const sent_items& sent);
/// Throws start_failure if this command has input that the program would not get.
void refuse_unread_input(const submit_options& options);
void add_all_starts_option(CLI::App& command, bool& accepts_all_starts);
/// Returns the names of the options on the command line.
std::set<std::string> given_options(const CLI::App& command);

/// Submits a new job that this command is to hold.
job_record submit_held_job(observer& looking, const submit_options& options, const std::vector<std::string>& argv);
/// Prints how a job has ended, and returns its exit code.
int report_job_end(const job_record& job, bool json);

}  // namespace peerd
