// What users may do with a daemon's storage. Their jobs get the folder users/NAME of it, and write there as they like.
#pragma once

#include <peerd/common/callers.hpp>
#include <peerd/storage/storage_access.hpp>

namespace peerd {

/// A key or prefix below "volumes/" or "jobs/".
struct storage_key {
    bool is_volume = false;
    std::string name;  ///< of the volume or journal; in a prefix without `rest`, the start of one
    std::string rest;  ///< empty, or it begins with a slash

    std::string folder() const { return (is_volume ? "volumes/" : "jobs/") + name; }
};
/// Throws std::runtime_error for any other key.
storage_key split_storage_key(const std::string& key);

/// Throws std::runtime_error unless the user may do that. For a listing of all volumes, returns those that others have shared.
covey::task<std::vector<std::string>> check_storage_rights(caller who, storage_key key, remote_storage::operation what);
/// Reads, lists and removes in a user's journals, and follows no links there. Listed keys begin with `given_folder`. Blocks.
remote_storage::reply apply_to_user_journals(own_storage& storage, remote_storage::operation what, const storage_key& key,
                                             const std::string& given_folder);
/// Returns a user's folder as a backend that follows no links, reads only that account's files of up to `max_bytes`, and writes for that
/// account. Returns null if the storage is no directory, or no job of the user has run. Blocks.
std::shared_ptr<covey::storage::backend> open_user_folder(const own_storage& storage, const std::string& user, std::size_t max_bytes);
/// Returns the COVEY_JOB_STORAGE of a user, and creates its folder. `other_user`: as in launch_options. Blocks.
std::string make_user_storage(const own_storage& storage, const std::string& user, std::uint32_t other_user);

}  // namespace peerd
