#include <peerd/client/volume_warnings.hpp>

#include <peerd/client/version_warnings.hpp>
#include <peerd/client/volumes.hpp>
#include <peerd/common/text.hpp>
#include <peerd/storage/kept_inputs.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <cstdio>
#include <ranges>

namespace peerd::client {

void warn_of_only_copies(observer& looking, const covey::member& daemon) try {
    constexpr std::size_t max_named = 5;
    if (daemon_id_of(daemon) == 0) return;
    storage_client storage(looking);
    for (const storage_site& site : storage.ask(survey_storage)) {
        if (site.daemon != daemon_id_of(daemon) || !site.has_storage || !site.location.empty() || !site.failure.empty()) continue;
        std::set<std::string> names;
        for (const std::string& folder : storage.backend(site)->folders("volumes/")) names.insert(folder.substr(0, folder.find('/')));
        std::string list;
        for (const std::string& each : names | std::views::take(max_named)) list += (list.empty() ? "" : ", ") + printable(each);
        if (names.size() > max_named) list += " and " + std::to_string(names.size() - max_named) + " more";
        if (names.empty()) continue;
        std::fprintf(stderr,
                     "peerd: warning: the state directory of %s has the only copy of these volumes: %s; they are out of reach until it "
                     "runs again, so keep its disk, or start it once more and move them with `peerd volume get` and `put`\n",
                     printable(site.name).c_str(), list.c_str());
    }
} catch (const std::exception&) {
    // The cluster has no records.
}

void warn_of_lost_inputs(observer& looking, const std::string& app, const job_settings& settings) try {
    for (const volume_mount& each : volume_mounts(settings)) {
        if (each.is_read_only || !each.version) continue;
        storage_client storage(looking);
        const storage_site site = storage.ask(find_volume, each.name, false);
        const volumes::volume_store volume = read_volume(looking, site, each.name);
        const volumes::file_set pinned = looking.self().run(volume.files_at(*each.version));
        const volumes::mount_terms terms{
            stored_owner_of(volume.latest(), app), each.version, each.own_writes_since, each.is_named, true, each.folder};
        const std::string path = find_lost_input(volume.latest(), pinned, terms, {});
        if (path.empty()) continue;
        std::fprintf(stderr, "peerd: warning: %s\n", printable(describe_lost_input(app, *each.version, path)).c_str());
    }
} catch (const std::exception&) {
    // A replica that cannot read the volume fails.
}

void warn_of_repeated_version(const std::string& app, const job_settings& given, const job_settings& previous) {
    for (const auto& [path, version] : previous.volume_versions) {
        const auto now = given.volumes.find(path), before = previous.volumes.find(path);
        if (!previous.named_volumes.contains(path) || given.read_only_volumes.contains(path) || now == given.volumes.end() ||
            before == previous.volumes.end() || now->second != before->second + "@" + std::to_string(version))
            continue;
        std::fprintf(stderr,
                     "peerd: warning: app %s starts from exactly %s again, without what it has written since; to go on from that, "
                     "deploy with --keep-options in place of this --volume, or with :ro if it only reads\n",
                     printable(app).c_str(), printable(now->second).c_str());
    }
}

void warn_of_other_apps(observer& looking, const std::string& app, const job_settings& given) try {
    for (const volume_mount& each : volume_mounts(given)) {
        if (each.is_read_only || each.name.ends_with("@latest")) continue;  // the Python package warns of its functions
        storage_client storage(looking);
        const std::optional<volumes::versioned_name> versioned = volumes::split_version(each.name);
        const std::string name = versioned ? versioned->name : each.name;
        for (const volume_app& other : list_volume_apps(storage, name)) {
            const auto is_within = [](const std::string& inner, const std::string& outer) {
                return outer.empty() || (inner + "/").starts_with(outer + "/");
            };
            if (other.shown == app || !(is_within(other.folder, each.folder) || is_within(each.folder, other.folder))) continue;
            std::fprintf(stderr,
                         "peerd: warning: app %s may write the volume %s too; each app has its own copy, so they cannot share a database, "
                         "and replace each other's files; add :ro if one only reads\n",
                         printable(other.shown).c_str(), printable(name).c_str());
            break;
        }
    }
} catch (const std::exception&) {
    // The deployment reports what is wrong with its volumes.
}

}  // namespace peerd::client
