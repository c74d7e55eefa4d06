#include <peerd/storage/kept_inputs.hpp>

#include <peerd/storage/tree_cache.hpp>

namespace peerd {

std::string find_lost_input(const volumes::manifest& latest, const volumes::file_set& pinned, const volumes::mount_terms& terms,
                            const volumes::file_changes& ignored) {
    if (!volumes::follows_latest(latest, pinned, terms)) return {};
    const std::string prefix = terms.folder.empty() ? "" : terms.folder + "/";
    for (const auto& [path, entry] : pinned) {
        if (entry.kind == volumes::entry_kind::folder || !path.starts_with(prefix) || ignored.contains(path)) continue;
        if (!entry.has_contents_of(volumes::find_file(latest.files, path)) && !volumes::is_state_of(latest, terms.owner, path)) return path;
    }
    return {};
}

std::string describe_lost_input(const std::string& app, std::uint64_t version, const std::string& path) {
    return "app " + app + " gets the latest " + path + ", not that of version " + std::to_string(version) +
           ", because a job, an upload or a restore has changed its state since; an input keeps its version in a mount with :ro";
}

}  // namespace peerd
