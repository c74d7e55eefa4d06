#include <peerd/storage/volume_apps.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/storage/job_volumes.hpp>
#include <peerd/storage/kept_inputs.hpp>
#include <peerd/storage/volume_catalog.hpp>

#include <covey/call/expose.hpp>

namespace peerd {

covey::task<std::vector<volume_app>> read_volume_apps(std::string name, std::string owner) {
    const std::string prefix(apps_prefix);
    const record_map records = co_await state_service<record_store>().list(prefix);
    const caller viewer{owner, !owner.empty()};
    std::vector<volume_app> apps;
    for (const auto& [key, stored] : records) {
        const std::string app = key.substr(prefix.size());
        const app_version current = decode_app_definition(stored.value).versions.at(0);
        for (const volume_mount& each : volume_mounts(decode_settings(current.options.extras))) {
            if (each.name != name || each.is_read_only) continue;
            apps.push_back(
                {app, viewer.shown(app), each.folder, each.version, each.own_writes_since, each.is_named, current.options.max == 1, false});
        }
    }
    if (apps.empty()) co_return apps;
    const std::vector<std::string> jobs = co_await find_running_users(std::move(name));
    for (volume_app& app : apps)
        app.is_running =
            std::ranges::any_of(jobs, [&app](const std::string& id) { return is_replica_id(id) && app_of_replica(id) == app.name; });
    co_return apps;
}

covey::task<std::vector<volume_app>> find_volume_apps(covey::context& ctx, std::string name) {
    const caller who = require_submitter(ctx);
    name = who.stored(name);
    if (!who.owns(name)) co_await require_access(state_service<record_store>(), who.name, shared_kind::volume, name, share_access::read);
    covey::task<std::vector<volume_app>> reading = read_volume_apps(std::move(name), who.is_user ? who.name : "");
    co_return co_await std::move(reading);
}

covey::task<bool> shares_volume_with(std::string user, std::string app) {
    auto& records = state_service<record_store>();
    const std::string key = std::string(apps_prefix) + app;
    const record stored = co_await records.get(key);
    if (stored.version == 0) co_return false;
    const std::vector<volume_mount> mounts =
        volume_mounts(decode_settings(decode_app_definition(stored.value).versions.at(0).options.extras));
    for (const volume_mount& each : mounts) {
        if (each.is_read_only) continue;
        try {
            co_await require_access(records, user, shared_kind::volume, each.name, share_access::write);
            co_return true;
        } catch (const std::runtime_error&) {
            // Another of its volumes may be shared.
        }
    }
    co_return false;
}

covey::task<std::vector<writing_job>> find_writing_jobs(std::string name) {
    const std::vector<std::string> users = co_await find_running_users(name);
    std::set<std::string> ids;
    for (const std::string& each : users) {
        if (!is_replica_id(each)) ids.insert(array_of_batch(each));
    }
    std::vector<writing_job> all;
    for (const std::string& id : ids) {
        const std::optional<job_record> job = co_await state_service<job_service>().find(id);
        if (!job || job->has_ended()) continue;
        for (const volume_mount& each : volume_mounts(job->spec.settings)) {
            if (each.name == name && !each.is_read_only) all.push_back({id, each.is_exclusive});
        }
    }
    co_return all;
}

namespace {

/// `view`: what the app's next start gets. Returns an empty text if the changes do not concern it.
unseen_commit judge_commit_for(const volume_app& app, const volumes::manifest& latest, const volumes::file_set& view,
                               const volumes::file_changes& changes) {
    const std::string owner = owner_for_app(app.name), prefix = app.folder.empty() ? "" : app.folder + "/";
    const bool has_written = latest.own_writes.contains(owner);
    unseen_commit found;
    for (const auto& [path, entry] : changes) {
        if (path.empty() || !path.starts_with(prefix) || (entry && entry->kind == volumes::entry_kind::folder)) continue;
        const volumes::file_entry *const seen = volumes::find_file(view, path), *const now = volumes::find_file(latest.files, path);
        if (seen != nullptr && seen->kind == volumes::entry_kind::folder) continue;
        if (now != nullptr ? !now->has_contents_of(seen) : seen != nullptr) {
            found = {"app " + app.shown + " keeps version " + std::to_string(app.version.value_or(0)) +
                         " of the volume, without this change to " + path + "; deploy it again with its --volume for that" +
                         (seen != nullptr ? ", and add :ro to its --volume if it only reads" : ""),
                     seen != nullptr};
        } else if (app.is_running && app.is_sole && volumes::is_state_of(latest, owner, path)) {
            found = {"app " + app.shown + " is running, and writes " + path + " too; it gets this change when it restarts" +
                         (app.version ? ", which it does now," : ",") +
                         " unless it writes there first, and so replaces it; `peerd app list` then says so",
                     true};
        } else if (app.is_running && app.version) {
            found = {"app " + app.shown + " is running, and gets this change to " + path +
                         " only when it restarts; deploy it again with its --volume for that",
                     app.is_sole && !has_written};
        }
        if (found.is_warning) break;
    }
    return found;
}

}  // namespace

covey::task<std::vector<unseen_commit>> find_unseen_commits(const volumes::volume_store* volume, const std::vector<volume_app>* apps,
                                                            const volumes::file_changes* changes) {
    const volumes::file_changes none;
    std::vector<unseen_commit> all;
    for (const volume_app& app : *apps) {
        volumes::file_set pinned;
        if (app.version) pinned = co_await volume->files_at(*app.version);
        const volumes::mount_terms terms{owner_for_app(app.name), app.version, app.since, app.is_named, true, app.folder};
        // What a commit changes together with the app's state is meant for the app.
        const auto is_state = [&](const auto& each) { return volumes::is_state_of(volume->latest(), terms.owner, each.first); };
        const bool is_for_app = std::ranges::any_of(*changes, is_state) || volume->writer().by.ends_with(volumes::exclusive_suffix);
        const std::string lost = find_lost_input(volume->latest(), pinned, terms, is_for_app ? *changes : none);
        if (!lost.empty() && (is_for_app || changes->contains(lost)))
            all.push_back({describe_lost_input(app.shown, app.version.value_or(0), lost), false});
        unseen_commit found =
            judge_commit_for(app, volume->latest(), volumes::view_at_start(volume->latest(), std::move(pinned), terms), *changes);
        if (!found.text.empty()) all.push_back(std::move(found));
    }
    co_return all;
}

}  // namespace peerd

template struct covey::expose<peerd::find_volume_apps>;
