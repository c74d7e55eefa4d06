// Sends a bundle to another machine, and opens it there.
#pragma once

#include <peerd/bundles/local_program.hpp>

#include <covey/core/id.hpp>
#include <covey/task/task.hpp>

namespace peerd {

struct launch_options;

struct sent_bundle {
    std::string hash;         ///< what to run there; the program alone if that daemon predates bundles
    std::uint64_t bytes = 0;  ///< 0: everything was cached
};

/// Returns 0 for a daemon that predates bundles.
covey::task<std::uint32_t> bundle_format_of(covey::peer_id daemon);
/// Sends the blobs that the daemon lacks. `what` must outlive the task. Throws what `take_program` throws.
covey::task<sent_bundle> send_bundle(covey::peer_id to, const bundle& what);

/// Runs on a daemon. Opens the workspace of the bundle or program `hash`, unless `launch` has one, and makes its scratch folder.
covey::task<void> add_workspace(program_store& store, std::string hash, launch_options& launch);

}  // namespace peerd
