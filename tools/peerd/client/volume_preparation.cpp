// Makes the volumes of a job or app ready for its submission.
#include <peerd/client/volume_client.hpp>
#include <peerd/jobs/volume_mounts.hpp>

#include <cstdio>

namespace peerd {

namespace {

/// Replaces the name of a version by that of its volume.
void prepare_volume(observer& looking, covey::peer_id daemon, const volume_mount& mount, job_settings& settings, bool keeps_version,
                    const std::set<std::string>* promised) {
    const auto locate = [&](const std::string& name, bool creates = false) {
        return ask_daemon(looking, daemon, std::chrono::minutes(5), find_volume, name, creates);
    };
    keeps_version = keeps_version && mount.is_read_only();
    std::string& name = settings.volumes[mount.path];
    if (constexpr std::string_view latest = "@latest"; name.ends_with(latest) && name != latest && locate(name).daemon == 0) {
        name.resize(name.size() - latest.size());
        keeps_version = false;
    } else if (keeps_version || volumes::split_version(name)) {
        const named_volume found = find_named_volume(looking, name, locate);
        const std::uint64_t newest = found.store ? found.store->version() : 0;
        if (found.version && !mount.is_read_only())
            throw_failure(failure_code::bad_argument, "only a read-only mount can name a version, because writers go on from the latest",
                          "add :ro to the path, or first run `peerd volume restore " + printable(name) + "`");
        if (found.version) looking.self().run(found.store.value().files_at(*found.version));
        name = found.name;
        if (keeps_version || found.version) settings.volume_versions[mount.path] = found.version.value_or(newest);
        if (keeps_version && !found.version && newest != 0 && promised == nullptr)
            std::fprintf(stderr, "peerd: this build keeps version %s of the volume %s\n", std::to_string(newest).c_str(),
                         printable(name).c_str());
    }
    const storage_site site = locate(name, !mount.is_read_only() && promised == nullptr);
    if (site.has_volume || (promised != nullptr && promised->contains(name))) return;
    const bool waits = !settings.after.empty() || !settings.after_any.empty();
    if (mount.is_read_only() && !waits) throw_no_volume(name);
    if (promised != nullptr) return;
    const char* const fate = !waits                 ? "is new, and starts empty"
                             : mount.is_read_only() ? "does not exist yet, so the job fails unless an earlier one makes it"
                                                    : "is new, and starts empty unless an earlier job makes it";
    std::fprintf(stderr, "peerd: the volume %s %s\n", printable(name).c_str(), fate);
    if (mount.is_read_only()) return;
    warn_of_default_storage(looking, site, name);
}

}  // namespace

void prepare_volumes(observer& looking, job_settings& settings, bool keeps_versions, const std::set<std::string>* promised) {
    if (settings.volumes.empty() && settings.outputs.empty()) return;
    const covey::peer_id daemon = find_state_daemon(looking);
    if (keeps_versions && !settings.exclusive_volumes.empty())
        throw_failure(failure_code::bad_argument, ":exclusive is for jobs", "leave it out: an app with --max 1 has one replica at a time");
    for (const volume_mount& each : volume_mounts(settings)) prepare_volume(looking, daemon, each, settings, keeps_versions, promised);
    volume_mounts(settings);  // two names may have become one
}

}  // namespace peerd
