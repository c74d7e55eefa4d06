// Keeps a database of SQLite or DuckDB together with its journals when the client stores, fetches or deletes single files.
#pragma once

#include <peerd/bundles/special_files.hpp>
#include <peerd/client/volume_client.hpp>

namespace peerd::client {

/// Returns the paths of the journals in `files`, if `path` is such a database.
std::vector<std::string> find_journals(storage_client& client, const volumes::volume_store& volume, const volumes::file_set& files,
                                       const std::string& path);
/// Returns the journals that an upload would leave beside a file that it replaces.
std::vector<std::string> find_stale_journals(const volumes::file_set& latest, const volumes::file_changes& changes);

/// Returns the local journals that would stay beside the databases among `files`, if those were fetched into the folder.
std::vector<std::string> find_stale_local_journals(storage_client& client, const volumes::volume_store& volume,
                                                   const volumes::file_set& files, const std::string& folder);

}  // namespace peerd::client
