// How the client finds and reads a volume.
#pragma once

#include <peerd/apps/stored_formats.hpp>
#include <peerd/client/storage_client.hpp>
#include <peerd/storage/volume_control.hpp>

#include <covey/durable/detail/volume_transfer.hpp>

#include <set>

namespace peerd {

namespace volumes = covey::durable::detail;

struct named_volume {
    std::string name;                      ///< without the version
    std::optional<std::uint64_t> version;  ///< if the text names one
    storage_site site;                     ///< its daemon is 0 if there is no such volume
    std::optional<volumes::volume_store> store;

    bool exists() const noexcept { return store && store->version() != 0; }
};

/// Returns a refreshed store, whose commits name this user.
volumes::volume_store read_volume(observer& looking, const storage_site& site, const std::string& name);
/// Takes "NAME@VERSION" for a version if there is a volume NAME, and none with the whole name. `locate` creates nothing.
named_volume find_named_volume(observer& looking, const std::string& text, const std::function<storage_site(const std::string&)>& locate);
/// The same for a command's NAME. Throws std::runtime_error if it does not exist, unless `may_be_new`.
named_volume find_named_volume(storage_client& client, const storage_options& options, bool may_be_new = false);

/// Returns an empty text for the whole volume. Throws std::runtime_error.
std::string path_in_volume(const std::string& given);
using volumes::path_below;
/// Returns the entry at that path, and those below it. Throws if there is no such thing.
volumes::file_set select_files(const volumes::file_set& files, const std::string& path, const std::string& volume);
/// Folders do not count.
std::size_t count_files(const volumes::file_set& files);

[[noreturn]] void throw_no_volume(const std::string& name);
void warn_of_default_storage(observer& looking, const storage_site& site, const std::string& name);

/// Returns none if the daemon does not tell them.
std::vector<volume_state> read_volume_states(observer& looking, const covey::member& daemon);
/// Returns an empty text if all is well.
std::string describe_volume_state(const volume_state& state);
/// Prints the failed commits and warnings of their replicas, and the `lines` that are known already, each once.
void warn_of_app_volumes(observer& looking, const std::map<std::string, app_definition>& apps, std::set<std::string> lines = {});
/// Returns "2026-03-29T01:00:00Z".
std::string utc_time_of(std::int64_t seconds);

/// Resolves the names of versions, and creates the new volumes. `keeps_versions`: the other read-only ones get their latest.
/// Throws if one is out of reach. With `promised`, it changes and prints nothing, and takes those volumes to exist.
void prepare_volumes(observer& looking, job_settings& settings, bool keeps_versions, const std::set<std::string>* promised = nullptr);

}  // namespace peerd
