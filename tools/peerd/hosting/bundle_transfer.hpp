// Sends a bundle to another machine, and opens it there.
#pragma once

#include <peerd/bundles/local_program.hpp>

#include <covey/core/id.hpp>
#include <covey/task/task.hpp>

namespace peerd {

struct launch_options;

/// Sends the blobs that the daemon lacks, and returns their size. `what` must outlive the task. Throws what `take_program` throws.
covey::task<std::uint64_t> send_bundle(covey::peer_id to, const bundle& what);

/// Runs on a daemon. Opens the workspace of the bundle or program `hash`, unless `launch` has one, and makes its scratch folder.
covey::task<void> add_workspace(program_store& store, std::string hash, launch_options& launch);

}  // namespace peerd
