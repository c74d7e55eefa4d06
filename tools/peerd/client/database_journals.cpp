#include <peerd/client/database_journals.hpp>

#include <covey/durable/detail/volume_rules.hpp>

#include <filesystem>

namespace peerd::client {

namespace {

/// Returns those that it could have.
std::vector<std::string> journal_paths_of(const std::string& path) {
    std::vector<std::string> all = volumes::companions_of(path);
    if (all[0] != path) return {};
    all.erase(all.begin());
    return all;
}

bool is_stored_database(storage_client& client, const volumes::volume_store& volume, const volumes::file_set& files,
                        const std::string& path) {
    const volumes::file_entry* const entry = volumes::find_file(files, path);
    if (entry == nullptr || entry->pieces.empty()) return false;
    const covey::storage::bytes chunk = client.self().run(volume.read_chunk(entry->pieces[0].chunk, path));
    return begins_database(covey::as_text(volumes::piece_in(chunk, entry->pieces[0])));
}

}  // namespace

std::vector<std::string> find_journals(storage_client& client, const volumes::volume_store& volume, const volumes::file_set& files,
                                       const std::string& path) {
    std::vector<std::string> found = journal_paths_of(path);
    std::erase_if(found,
                  [&files](const std::string& each) { return !files.contains(each) || files.at(each).kind != volumes::entry_kind::file; });
    if (!found.empty() && !is_stored_database(client, volume, files, path)) found.clear();
    return found;
}

std::vector<std::string> find_stale_journals(const volumes::file_set& latest, const volumes::file_changes& changes) {
    std::vector<std::string> stale;
    for (const auto& [path, entry] : changes) {
        const volumes::file_entry* const before = volumes::find_file(latest, path);
        if (before == nullptr || !entry || volumes::have_same_contents(before, &*entry)) continue;
        for (std::string& each : journal_paths_of(path)) {
            if (!changes.contains(each) && !volumes::have_same_contents(volumes::find_file(latest, each), nullptr))
                stale.push_back(std::move(each));
        }
    }
    return stale;
}

std::vector<std::string> find_stale_local_journals(storage_client& client, const volumes::volume_store& volume,
                                                   const volumes::file_set& files, const std::string& folder) {
    std::vector<std::string> stale;
    if (!std::filesystem::is_directory(folder)) return stale;
    for (const auto& [path, entry] : files) {
        if (entry.kind != volumes::entry_kind::file) continue;
        std::vector<std::string> found = journal_paths_of(path);
        std::erase_if(found, [&](const std::string& each) {
            std::error_code absent;
            return files.contains(each) || !std::filesystem::is_regular_file(path_below(folder, each), absent);
        });
        if (found.empty() || !is_stored_database(client, volume, files, path)) continue;
        for (const std::string& each : found) stale.push_back(std::filesystem::path(path_below(folder, each)).lexically_normal());
    }
    return stale;
}

}  // namespace peerd::client
