// What a job takes to other machines: its bundle, which is sent and opened there, and its environment.
#pragma once

#include <peerd/remote/bundle.hpp>

#include <covey/core/id.hpp>
#include <covey/task/task.hpp>

namespace peerd {

struct job_options;
struct launch_options;

/// Finds a program as exec does. Throws start_failure.
std::string path_of(const std::string& program);
/// Collects the program that a command line names: the image's, or else this machine's. Blocks. Throws start_failure and std::runtime_error.
bundle collect_program(const std::string& name, const bundle_options& options);
/// Sets `job.adjust` if the processes on this machine are to run in the image. Returns 0, or an exit code after printing the reason.
int use_local_image(job_options& job, bundle_options& options, bool has_other_hosts);
/// Returns "NAME=value" for the local settings that a job inherits, and for `given`, where "NAME" stands for the local value.
std::vector<std::string> job_environment(const std::vector<std::string>& given);

struct sent_bundle {
    std::string hash;         ///< what to run there; the program alone if that daemon predates bundles
    std::uint64_t bytes = 0;  ///< 0: everything was cached
};

/// Sends the blobs that the daemon lacks. `what` must outlive the task. Throws what `take_program` throws.
covey::task<sent_bundle> send_bundle(covey::peer_id to, const bundle& what);

/// Runs on a daemon. Opens the workspace of the bundle or program `hash`, in which the job's processes then start.
covey::task<void> add_workspace(program_store& store, std::string hash, launch_options& launch);

}  // namespace peerd
