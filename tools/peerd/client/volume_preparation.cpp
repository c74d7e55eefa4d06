// Makes the volumes of a job or app ready for its submission.
#include <peerd/client/version_warnings.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <cstdio>

namespace peerd {

namespace {

/// Replaces the name of a version by that of its volume.
void prepare_volume(observer& looking, covey::peer_id daemon, const volume_mount& mount, job_settings& settings, bool keeps_version,
                    const std::set<std::string>* promised) {
    const auto locate = [&](const std::string& name, bool creates = false) {
        return ask_daemon(looking, daemon, std::chrono::minutes(5), find_volume, name, creates);
    };
    std::string& name = settings.volumes[mount.path];
    if (constexpr std::string_view latest = "@latest"; name.ends_with(latest) && name != latest && locate(name).daemon == 0) {
        name.resize(name.size() - latest.size());
        keeps_version = false;
    } else if (keeps_version || volumes::split_version(name)) {
        const named_volume found = find_named_volume(looking, name, locate);
        const std::uint64_t newest = found.store ? found.store->version() : 0;
        if (found.version && mount.is_exclusive)
            throw_failure(failure_code::bad_argument, "a job with :exclusive starts from the latest version",
                          "use `peerd volume restore` first");
        if (found.version) {
            const volumes::file_set named = looking.self().run(found.store.value().files_at(*found.version));
            if (!mount.is_read_only && promised == nullptr) client::warn_of_writes_to_old_version(found, named, mount.folder);
        }
        name = found.name;
        if (keeps_version || found.version) settings.volume_versions[mount.path] = found.version.value_or(newest);
        if (keeps_version || found.version) settings.own_writes_since[mount.path] = newest;
        const std::optional<std::string> old = find_daemon_without_rules(state_daemons(looking));
        if (keeps_version && found.version && !old) settings.named_volumes[mount.path] = 1;
        if (keeps_version && found.version && old && !mount.is_read_only && promised == nullptr)
            std::fprintf(stderr, "peerd: warning: until daemon %s is upgraded, this build also sees the last writes of the one before it\n",
                         printable(*old).c_str());
        if (keeps_version && !found.version && newest != 0 && promised == nullptr)
            std::fprintf(stderr, "peerd: this build keeps version %s of the volume %s\n", std::to_string(newest).c_str(),
                         printable(name).c_str());
    }
    const storage_site site = locate(name, !mount.is_read_only && promised == nullptr);
    if (site.has_volume || (promised != nullptr && promised->contains(name))) return;
    const bool waits = !settings.after.empty() || !settings.after_any.empty();
    if (mount.is_read_only && !waits) throw_no_volume(name);
    if (promised != nullptr) return;
    const char* const fate = !waits               ? "is new, and starts empty"
                             : mount.is_read_only ? "does not exist yet, so the job fails unless an earlier one makes it"
                                                  : "is new, and starts empty unless an earlier job makes it";
    std::fprintf(stderr, "peerd: the volume %s %s\n", printable(name).c_str(), fate);
    if (mount.is_read_only) return;
    warn_of_default_storage(looking, site, name);
}

}  // namespace

void prepare_volumes(observer& looking, job_settings& settings, bool keeps_versions, const std::set<std::string>* promised) {
    if (settings.volumes.empty() && settings.outputs.empty()) return;
    const covey::peer_id daemon = find_state_daemon(looking);
    const auto too_old = [](const std::string& who) {
        return request_error(failure_code::too_old, who + " would ignore --volume", "upgrade its peerd");
    };
    try {
        for (const storage_site& each : ask_daemon(looking, daemon, std::chrono::minutes(5), survey_storage)) {
            if (each.is_old) throw too_old("daemon " + printable(each.name));
        }
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::unknown_function) throw;
        throw too_old("the daemon");
    }
    if (keeps_versions && !settings.exclusive_volumes.empty())
        throw_failure(failure_code::bad_argument, ":exclusive is for jobs", "leave it out: an app with --max 1 has one replica at a time");
    const std::optional<std::string> unaware = find_daemon_without_rules(state_daemons(looking));
    if (unaware && !settings.exclusive_volumes.empty())
        throw_failure(failure_code::too_old, "daemon " + printable(*unaware) + " would ignore :exclusive", "upgrade its peerd");
    const std::optional<std::string> old = find_daemon_of_first_format(state_daemons(looking));
    const bool has_new_mounts = !settings.volume_folders.empty() || std::ranges::any_of(volume_mounts(settings), &volume_mount::is_in_home);
    for (const covey::member& each : has_new_mounts ? state_daemons(looking) : std::vector<covey::member>()) {
        if (each.is_live() && each.label(volume_format_label).value_or("3") == "3")
            throw_failure(failure_code::too_old, "daemon " + printable(each.name()) + " is too old for NAME/FOLDER and ~/ in --volume",
                          "upgrade its peerd");
    }
    for (const volume_mount& each : volume_mounts(settings))
        prepare_volume(looking, daemon, each, settings, keeps_versions && !old, promised);
    volume_mounts(settings);  // two names may have become one
    if (old && !(settings.outputs.empty() && settings.read_only_volumes.empty() && settings.volume_versions.empty()))
        throw_failure(failure_code::too_old, "daemon " + printable(*old) + " would ignore --output, :ro and the versions of volumes",
                      "upgrade its peerd");
    if (old && keeps_versions && promised == nullptr)
        std::fprintf(stderr, "peerd: warning: until daemon %s is upgraded, replicas mount the latest versions\n", printable(*old).c_str());
}

}  // namespace peerd
