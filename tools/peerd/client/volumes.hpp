// The requests for stored volumes. Each uses the `name`, `item` and `daemon` of its options.
#pragma once

#include <peerd/client/volume_client.hpp>

#include <covey/durable/detail/volume_prune.hpp>

#include <cstdio>

namespace peerd::client {

struct volume_summary {
    std::string name, storage;
    std::uint64_t version = 0;  ///< 0: it cannot be read
    std::size_t files = 0;
};
std::vector<volume_summary> list_volumes(storage_client& client);
/// Before a daemon stops: names the volumes that only its disk has. It does not throw.
void warn_of_only_copies(observer& looking, const covey::member& daemon);
/// Leaves out the folders that are not empty.
volumes::file_set list_files(storage_client& client, const storage_options& options);

/// What a request has stored, fetched or deleted.
struct file_count {
    std::string volume;
    std::uint64_t version = 0;  ///< the latest one afterwards
    std::size_t files = 0;
    bool is_of_named_version = false;
};
/// Stores `local` in one commit. With `mirrors`, that also removes what the folder lacks.
file_count put_files(storage_client& client, const storage_options& options);
/// Fetches to `local`, or a single file into `stream`, which the caller must check for errors.
file_count get_files(storage_client& client, const storage_options& options, std::FILE* stream = nullptr);
/// Removes the `item` from the volume at that site.
file_count remove_path(storage_client& client, const storage_site& site, const storage_options& options);
/// Without an `item`, it deletes the whole volume, and counts nothing.
file_count remove_files(storage_client& client, const storage_options& options);

/// Makes the named version the latest, and restarts the apps that may write the volume. It counts the paths that change.
file_count restore_files(storage_client& client, const storage_options& options);

struct pruned_volume {
    std::string name;
    std::uint64_t version = 0;
    volumes::prune_result done;
};
/// Keeps `count` versions.
pruned_volume prune_versions(storage_client& client, const storage_options& options);

}  // namespace peerd::client
