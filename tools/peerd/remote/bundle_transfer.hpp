// Sends bundles to daemons, and declares the options that describe one.
#pragma once

#include <peerd/cli/cli_fwd.hpp>
#include <peerd/remote/bundle.hpp>

#include <covey/core/id.hpp>
#include <covey/task/task.hpp>

namespace peerd {

struct launch_options;
class job_service;

/// Adds --files, --working-dir, --library, --no-libraries and --image.
void add_bundle_options(CLI::App& command, bundle_options& options);

struct sent_bundle {
    std::string hash;         ///< what to run there; the program alone if that daemon predates bundles
    std::uint64_t bytes = 0;  ///< 0: everything was cached
};

/// Sends the blobs that the daemon lacks. `what` must outlive the task. Throws what `take_program` throws.
covey::task<sent_bundle> send_bundle(covey::peer_id to, const bundle& what);

/// Runs on a daemon. Opens the workspace of the bundle or program `hash`, in which the job's processes then start.
covey::task<void> add_workspace(program_store& store, std::string hash, launch_options& launch);
/// Does so for submitted jobs. Call it after other launch steps are added, because an image wraps the final command.
void install_workspaces(job_service& service);

}  // namespace peerd
