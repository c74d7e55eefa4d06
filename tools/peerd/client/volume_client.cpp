#include <peerd/client/volume_client.hpp>

#include <peerd/common/text.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/launch/job_monitor.hpp>

#include <algorithm>
#include <array>
#include <ctime>
#include <filesystem>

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
            tell_user("this build keeps version ", newest, " of the volume ", name);
    }
    const storage_site site = locate(name, !mount.is_read_only() && promised == nullptr);
    if (site.has_volume || (promised != nullptr && promised->contains(name))) return;
    const bool waits = !settings.after.empty() || !settings.after_any.empty();
    if (mount.is_read_only() && !waits) throw_no_volume(name);
    if (promised != nullptr) return;
    const char* const fate = !waits                 ? "is new, and starts empty"
                             : mount.is_read_only() ? "does not exist yet, so the job fails unless an earlier one makes it"
                                                    : "is new, and starts empty unless an earlier job makes it";
    tell_user("the volume ", name, " ", fate);
    if (mount.is_read_only()) return;
    warn_of_default_storage(looking, site, name);
}

}  // namespace

volumes::volume_store read_volume(observer& looking, const storage_site& site, const std::string& name) {
    const covey::net::certificate_files& files = looking.options().certificates;
    const std::string by = files.empty() ? own_name() : covey::net::certificate::load(files)->name().name;
    volumes::volume_store volume(covey::storage::store(reach_storage(looking, site)).sub(volume_folder(name)), {.by = by});
    looking.self().run(volume.refresh());
    return volume;
}

named_volume find_named_volume(observer& looking, const std::string& text, const std::function<storage_site(const std::string&)>& locate) {
    const auto open = [&](const std::string& name, std::optional<std::uint64_t> version) {
        named_volume found{name, version, locate(name), std::nullopt};
        if (found.site.daemon != 0) found.store = read_volume(looking, found.site, name);
        return found;
    };
    named_volume whole = open(text, std::nullopt);
    if (constexpr std::string_view latest = "@latest"; !whole.exists() && text.ends_with(latest) && text != latest)
        return open(text.substr(0, text.size() - latest.size()), std::nullopt);
    const std::optional<volumes::versioned_name> versioned = whole.exists() ? std::nullopt : volumes::split_version(text);
    if (!versioned) return whole;
    named_volume base = open(versioned->name, versioned->version);
    if (base.exists() && versioned->version > base.store.value().version())
        throw_failure(failure_code::not_found,
                      "there is no version " + std::to_string(versioned->version) + " of the volume " + printable(base.name) +
                          "; the latest is " + std::to_string(base.store.value().version()),
                      "`peerd volume history` lists them");
    return std::move(base.exists() ? base : whole);
}

named_volume find_named_volume(storage_client& client, const storage_options& options, bool may_be_new) {
    named_volume found = find_named_volume(client.looking(), options.name, [&](const std::string& name) {
        return options.daemon.empty() ? client.ask(find_volume, name, false) : client.sites().front();
    });
    if (found.store && !may_be_new) client.self().run(found.store->require_finished());
    if (!found.exists() && !may_be_new) throw_no_volume(options.name);
    return found;
}

std::string path_in_volume(const std::string& given) {
    std::string path = std::filesystem::path(given).relative_path().lexically_normal();
    if (path.ends_with('/')) path.pop_back();
    if (path.empty() || path == ".") return {};
    if (!covey::durable::detail::is_contained(path))
        throw_failure(failure_code::bad_argument, "a path in a volume has no \"..\", at most 4000 bytes, and names of at most 255");
    return path;
}

volumes::file_set select_files(const volumes::file_set& files, const std::string& path, const std::string& volume) {
    if (path.empty()) return files;
    volumes::file_set chosen(files.lower_bound(path + '/'), files.lower_bound(path + char{'/' + 1}));
    if (const auto own = files.find(path); own != files.end()) chosen.insert(*own);
    if (chosen.empty()) throw_failure(failure_code::not_found, "the volume " + printable(volume) + " has no " + printable(path));
    return chosen;
}

std::size_t count_files(const volumes::file_set& files) {
    return static_cast<std::size_t>(
        std::ranges::count_if(files, [](const auto& each) { return each.second.kind != volumes::entry_kind::folder; }));
}

std::string utc_time_of(std::int64_t seconds) {
    std::tm parts{};
    const std::time_t time = seconds;
    std::array<char, 64> text{};
    return gmtime_r(&time, &parts) != nullptr ? std::string(text.data(), std::strftime(text.data(), text.size(), "%FT%TZ", &parts)) : "";
}

void throw_no_volume(const std::string& name) {
    throw_failure(failure_code::not_found, "there is no volume " + printable(name), "`peerd volume list` lists them");
}

std::vector<volume_state> read_volume_states(observer& looking, const covey::member& daemon) try {
    if (daemon.state() != covey::member_state::alive) return {};
    return looking.call(covey::on(daemon.id(), {.deadline = std::chrono::seconds(5)}), tell_volume_states);
} catch (const std::exception&) {
    return {};
}

std::string describe_volume_state(const volume_state& state) {
    if (!state.waits_for.empty()) return "waits for " + state.waits_for;
    if (state.failure.empty()) return state.warning;
    return state.has_ended ? state.failure : "last commit " + std::to_string(state.commit_age_ms / 1000) + " s ago: " + state.failure;
}

void warn_of_app_volumes(observer& looking, const std::map<std::string, app_definition>& apps, std::set<std::string> lines) {
    const auto has_volumes = [](const auto& each) { return !decode_settings(each.second.versions.at(0).options.extras).volumes.empty(); };
    for (const covey::member& daemon : std::ranges::any_of(apps, has_volumes) ? state_daemons(looking) : std::vector<covey::member>()) {
        for (const volume_state& each : read_volume_states(looking, daemon)) {
            const std::string app(is_replica_id(each.job) ? app_of_replica(each.job) : ""), text = describe_volume_state(each);
            if (apps.contains(app) && each.waits_for.empty() && !text.empty()) lines.insert(("app " + app + ": ").append(text));
        }
    }
    for (const std::string& each : lines) warn_user(each);
}

void warn_of_default_storage(observer& looking, const storage_site& site, const std::string& name) {
    if (!site.location.empty() || state_daemons(looking).size() < 2) return;
    warn_user("the volume ", name, " is only on the disk of daemon ", site.name, "; give all daemons the same --storage");
}

void prepare_volumes(observer& looking, job_settings& settings, bool keeps_versions, const std::set<std::string>* promised) {
    if (settings.volumes.empty() && settings.outputs.empty()) return;
    const covey::peer_id daemon = find_state_daemon(looking);
    if (keeps_versions && !settings.exclusive_volumes.empty())
        throw_failure(failure_code::bad_argument, ":exclusive is for jobs", "leave it out: an app with --max 1 has one replica at a time");
    for (const volume_mount& each : volume_mounts(settings)) prepare_volume(looking, daemon, each, settings, keeps_versions, promised);
    volume_mounts(settings);  // two names may have become one
}

}  // namespace peerd
