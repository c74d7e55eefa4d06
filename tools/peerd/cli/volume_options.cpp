// The options --volume and --output.
#include <peerd/cli/submit.hpp>
#include <peerd/cli/volume_client.hpp>
#include <peerd/common/text.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <cstdio>

namespace peerd {

namespace {

/// Replaces the name of a version by that of its volume.
void prepare_volume(observer& looking, covey::peer_id daemon, const volume_mount& mount, job_settings& settings, bool keeps_version) {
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
        if (found.version) looking.self().run(found.store.value().files_at(*found.version));
        name = found.name;
        if (keeps_version || found.version) settings.volume_versions[mount.path] = found.version.value_or(newest);
        if (keeps_version || found.version) settings.own_writes_since[mount.path] = newest;
        if (keeps_version && !found.version && newest != 0)
            std::fprintf(stderr, "peerd: this build keeps version %s of the volume %s\n", std::to_string(newest).c_str(),
                         printable(name).c_str());
    }
    const storage_site site = locate(name, !mount.is_read_only);
    if (site.has_volume) return;
    const bool waits = !settings.after.empty() || !settings.after_any.empty();
    if (mount.is_read_only && !waits) throw_no_volume(name);
    const char* const fate = !waits               ? "is new, and starts empty"
                             : mount.is_read_only ? "does not exist yet, so the job fails unless an earlier one makes it"
                                                  : "is new, and starts empty unless an earlier job makes it";
    std::fprintf(stderr, "peerd: the volume %s %s\n", printable(name).c_str(), fate);
    if (mount.is_read_only) return;
    warn_of_default_storage(looking, site, name);
}

}  // namespace

void add_volume_options(CLI::App& command, job_settings& settings) {
    const auto add = [&settings](const CLI::results_t& all) {
        try {
            for (const std::string& each : all) add_volume_mount(settings, each);
        } catch (const std::exception& e) {
            throw CLI::ValidationError("--volume", e.what());
        }
        return true;
    };
    CLI::Option* const volume =
        command
            .add_option("--volume", CLI::callback_t(add),
                        "Volume, NAME@VERSION or NAME/FOLDER, to provide as the folder PATH, whose changes are committed; "
                        "PATH:ro is read-only; may be repeated")
            ->type_name("NAME=PATH")
            ->take_all();
    const auto keep = [&settings](unsigned seconds) { settings.commit_every_s = seconds; };
    command.add_option_function<unsigned>("--commit-every", keep, "Time between commits of the volumes; 0: only at the end (default 5s)")
        ->type_name("DURATION")
        ->transform(as_seconds())
        ->needs(volume);
}

void add_output_option(CLI::App& command, job_settings& settings) {
    const auto add = [&settings](const std::vector<std::string>& all) {
        for (const std::string& each : all) add_output_path(settings, each);
    };
    command
        .add_option_function<std::vector<std::string>>(
            "--output", add, "File or folder of the working directory to keep in the volume output-ID when the job ends; may be repeated")
        ->type_name("PATH")
        ->allow_extra_args(false)
        ->check(check_by([](const std::string& text) {
            job_settings unused;
            add_output_path(unused, text);
        }));
}

void prepare_volumes(observer& looking, job_settings& settings, bool keeps_versions) {
    if (settings.volumes.empty() && settings.outputs.empty()) return;
    const covey::peer_id daemon = find_state_daemon(looking);
    const auto too_old = [](const std::string& who) { return std::runtime_error(who + " would ignore --volume; upgrade its peerd"); };
    try {
        for (const storage_site& each : ask_daemon(looking, daemon, std::chrono::minutes(5), survey_storage)) {
            if (each.is_old) throw too_old("daemon " + printable(each.name));
        }
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::unknown_function) throw;
        throw too_old("the daemon");
    }
    const std::optional<std::string> old = find_daemon_of_first_format(state_daemons(looking));
    const bool has_new_mounts = !settings.volume_folders.empty() || std::ranges::any_of(volume_mounts(settings), &volume_mount::is_in_home);
    for (const covey::member& each : has_new_mounts ? state_daemons(looking) : std::vector<covey::member>()) {
        if (each.is_live() && each.label(volume_format_label).value_or("3") == "3")
            throw std::runtime_error("daemon " + printable(each.name()) +
                                     " is too old for NAME/FOLDER and ~/ in --volume; upgrade its peerd");
    }
    for (const volume_mount& each : volume_mounts(settings)) prepare_volume(looking, daemon, each, settings, keeps_versions && !old);
    volume_mounts(settings);  // two names may have become one
    if (old && !(settings.outputs.empty() && settings.read_only_volumes.empty() && settings.volume_versions.empty()))
        throw std::runtime_error("daemon " + printable(*old) +
                                 " would ignore --output, :ro and the versions of volumes; upgrade its peerd");
    if (old && keeps_versions)
        std::fprintf(stderr, "peerd: warning: until daemon %s is upgraded, replicas mount the latest versions\n", printable(*old).c_str());
}

}  // namespace peerd
