#include <peerd/client/version_warnings.hpp>

#include <peerd/common/text.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <covey/durable/detail/volume_rules.hpp>

#include <cstdio>

namespace peerd::client {

namespace {

/// Returns a file below the folder that only one set has, or whose contents differ; or an empty text.
std::string find_differing_file(const volumes::file_set& one, const volumes::file_set& other, const std::string& folder) {
    const std::string prefix = folder.empty() ? "" : folder + "/";
    for (const auto& [from, to] : {std::pair(&one, &other), std::pair(&other, &one)}) {
        for (const auto& [path, entry] : *from) {
            if (entry.kind != volumes::entry_kind::folder && path.starts_with(prefix) &&
                !entry.has_contents_of(volumes::find_file(*to, path)))
                return path;
        }
    }
    return {};
}

}  // namespace

void warn_of_kept_versions(observer& looking, const std::string& app, const job_settings& given, const job_settings& previous) try {
    for (const volume_mount& each : volume_mounts(previous)) {
        if (!each.version || each.is_named || given.volumes.contains(each.path)) continue;
        storage_client storage(looking);
        const volumes::volume_store volume = read_volume(looking, storage.ask(find_volume, each.name, false), each.name);
        const volumes::mount_terms terms{
            stored_owner_of(volume.latest(), app), each.version, each.own_writes_since, false, !each.is_read_only, each.folder};
        const volumes::file_set view = volumes::view_at_start(volume.latest(), looking.self().run(volume.files_at(*each.version)), terms);
        const std::string path = find_differing_file(volume.files(), view, each.folder);
        if (path.empty()) continue;
        std::fprintf(stderr,
                     "peerd: warning: with --keep-options, app %s keeps version %s of the volume %s, without the later change to %s; give "
                     "its --volume again for that\n",
                     printable(app).c_str(), std::to_string(*each.version).c_str(), printable(each.name).c_str(), printable(path).c_str());
    }
} catch (const std::exception&) {
    // The deployment reports what is wrong with its volumes.
}

std::string stored_owner_of(const volumes::manifest& latest, const std::string& app) {
    if (latest.own_writes.contains(owner_for_app(app))) return owner_for_app(app);
    const std::string prefix = owner_for_app("");
    for (const auto& each : latest.own_writes) {
        if (each.first.starts_with(prefix) && without_owner(each.first.substr(prefix.size())) == app) return each.first;
    }
    return owner_for_app(app);
}

void warn_of_writes_to_old_version(const named_volume& volume, const volumes::file_set& named, const std::string& folder) {
    const std::string path = find_differing_file(named, volume.store.value().files(), folder);
    if (path.empty()) return;
    const std::string version = printable(volume.name) + "@" + std::to_string(volume.version.value_or(0));
    std::fprintf(stderr,
                 "peerd: warning: what this writes to %s is committed on top of the latest version, which differs in %s, even if it then "
                 "fails; to go back with a database, use `peerd volume restore %s`, or add :ro if it only reads\n",
                 version.c_str(), printable(path).c_str(), version.c_str());
}

void warn_of_old_commits(observer& looking, const volumes::volume_store& volume) {
    constexpr std::int64_t max_age_ms = 30'000;
    const auto& writes = volume.latest().own_writes;
    if (std::ranges::none_of(writes, [](const auto& each) { return each.first.starts_with(owner_for_app("")); })) return;
    for (const covey::member& daemon : state_daemons(looking)) {
        for (const volume_state& each : read_volume_states(looking, daemon)) {
            if (!is_replica_id(each.job) || each.has_ended || !each.waits_for.empty() || each.commit_age_ms <= max_age_ms) continue;
            const std::string app(app_of_replica(each.job));
            if (!writes.contains(stored_owner_of(volume.latest(), app))) continue;
            std::fprintf(stderr, "peerd: warning: app %s has last committed %s s ago, so this lacks what it has written since\n",
                         printable(app).c_str(), std::to_string(each.commit_age_ms / 1000).c_str());
        }
    }
}

}  // namespace peerd::client
