// `peerd submit`, `wait` and `state`, and what `ps`, `logs` and `stop` do for submitted jobs.
#pragma once

#include <peerd/cli/cli_fwd.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/remote/bundle.hpp>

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
    std::uint32_t max_peers = 0;  ///< 0: the job does not grow
};

/// Adds the options that describe a job, and those of the mesh. The program and its arguments remain; see `program_arguments`.
void add_submit_options(CLI::App& command, submit_options& options);
/// Returns nothing, after printing the reason, if the command line names no program.
std::optional<std::vector<std::string>> program_arguments(const CLI::App& command);

/// Returns the daemons with a state directory, the one that was asked first.
std::vector<covey::member> state_daemons(observer& looking);
/// Throws std::runtime_error if there is none.
covey::peer_id find_state_daemon(observer& looking);
/// Sends the program to the daemon unless it is cached there. Throws start_failure for a program that cannot be run.
job_spec prepare_spec(observer& looking, covey::peer_id daemon, const submit_options& options, const std::vector<std::string>& argv);

/// Returns none if no daemon keeps records.
std::vector<job_record> list_submitted(observer& looking, bool with_ended);
/// These return the exit code, or nothing if no job with that id was submitted.
std::optional<int> stop_submitted(observer& looking, const mesh_options& mesh, const std::string& id);
std::optional<int> print_submitted_log(observer& looking, const mesh_options& mesh, const std::string& id, bool follows);

/// submit, wait and state.
void add_submit(command_line& line);
/// Of `up`: --state-dir and what belongs to it.
void add_state_options(CLI::App& up, state_options& options);

}  // namespace peerd
