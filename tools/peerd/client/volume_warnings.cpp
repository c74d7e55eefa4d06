#include <peerd/client/volume_warnings.hpp>

#include <peerd/client/volumes.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/volume_mounts.hpp>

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

void warn_of_kept_versions(observer& looking, const std::string& app, const job_settings& given, const job_settings& previous) try {
    for (const volume_mount& each : volume_mounts(previous)) {
        if (!each.version || !each.is_read_only() || given.volumes.contains(each.path)) continue;
        storage_client storage(looking);
        const volumes::volume_store volume = read_volume(looking, storage.ask(find_volume, each.name, false), each.name);
        const volumes::file_set kept = looking.self().run(volume.files_at(*each.version));
        for (const auto& [path, entry] : volumes::changes_between(kept, volume.files())) {
            if (!volumes::is_within(path, each.folder) ||
                volumes::have_same_contents(volumes::find_file(kept, path), entry ? &*entry : nullptr))
                continue;
            std::fprintf(stderr,
                         "peerd: warning: with --keep-options, app %s keeps version %s of the volume %s, without the later change to %s; "
                         "give its --volume again for that\n",
                         printable(app).c_str(), std::to_string(*each.version).c_str(), printable(each.name).c_str(),
                         printable(path).c_str());
            break;
        }
    }
} catch (const std::exception&) {
    // The deployment reports what is wrong with its volumes.
}

}  // namespace peerd::client
