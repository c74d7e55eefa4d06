// Saves what the jobs of a killed daemon had written to their volumes: it keeps the files, and then commits them if it may.
#pragma once

#include <peerd/volumes/kept_files.hpp>
#include <peerd/volumes/mount_record.hpp>

#include <covey/durable/detail/volume_transfer.hpp>

namespace peerd {

struct left_volume {
    mount_facts facts;
    std::string kept;                ///< the id of its files
    volumes::file_set base;          ///< as last fetched or committed, by the paths in the volume
    volumes::local_changes changes;  ///< some may turn out to be none
};
/// The writable volumes of one start.
using left_start = std::vector<left_volume>;

/// Keeps the files of the records in that folder, and removes those. Call it before anything else uses `workspaces`. Blocks.
std::vector<left_start> keep_left_folders(const std::string& records, const std::string& workspaces, const kept_files& kept);

/// Drops the changes that are none. Returns false if no file has changed. Blocks.
bool has_left_changes(left_start& start);
/// Commits all volumes or none, to a store for each. Returns why it must not, or an empty text. Throws what storage throws.
covey::task<std::string> commit_left_start(const left_start* start, std::vector<volumes::volume_store>* stores);

}  // namespace peerd
