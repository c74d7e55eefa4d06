// Tells a shared --storage directory from another one at the same path, such as the mount point of a file system that is not mounted.
//
// The first daemon that creates a volume there gives it a file with a random id, and records that id.
#pragma once

#include <covey/task/task.hpp>

#include <string>

namespace peerd {

struct job_spec;
struct launch_options;

/// The hash of the directory's path follows.
inline constexpr const char* storage_ids_prefix = "storage-id/";

/// Returns how this daemon's --storage differs from the recorded one, or an empty text, also while there is no leader to ask. `records_it`:
/// it becomes the recorded one if there is none.
covey::task<std::string> find_storage_fault(bool records_it);

/// A launch step. If this daemon's storage has a fault, or lacks what earlier starts of the job may have stored, COVEY_JOB_STORAGE becomes a
/// path that says so and can hold no files. A job that needs no storage still runs.
covey::task<void> withhold_wrong_storage(const job_spec& spec, launch_options& launch);

}  // namespace peerd
