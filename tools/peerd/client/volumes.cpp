#include <peerd/client/volumes.hpp>

#include <peerd/bundles/named_files.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/storage/volume_retention.hpp>
#include <peerd/volumes/counted_storage.hpp>

namespace peerd::client {

namespace {

std::set<std::string> volume_names(storage_client& client, const storage_site& site) {
    std::set<std::string> names;
    for (const std::string& folder : client.backend(site)->folders("volumes/")) names.insert(folder.substr(0, folder.find('/')));
    return names;
}

void check_unused(storage_client& client, const covey::storage::store& store, const std::string& name) {
    client.ask(require_unused_volume, name, client.self().run(store.sub(covey::durable::detail::user_prefix).list()));
}

/// On a full storage, it removes contents until the mark fits. Returns false if that was there already.
bool mark_as_deleted(storage_client& client, const covey::storage::store& store) {
    std::optional<std::vector<std::string>> chunks;
    for (;;) {
        try {
            return client.self().run(store.create(volumes::deleting_key, covey::bytes_view()));
        } catch (const covey::storage::storage_error& e) {
            if (!is_storage_full(e)) throw;
            if (!chunks) chunks = client.self().run(store.list(volumes::chunk_prefix));
            if (chunks->empty()) throw;
        }
        client.self().run(store.remove(chunks->back()));
        chunks->pop_back();
    }
}

/// A job that comes after the mark cannot mount the volume, and one that came before it is seen by the second check.
void delete_whole_volume(storage_client& client, const covey::storage::store& store, const std::string& name) {
    using covey::durable::detail::deleting_key;
    const bool is_first_attempt = mark_as_deleted(client, store);
    try {
        check_unused(client, store, name);
    } catch (const std::exception&) {
        if (is_first_attempt) client.self().run(store.remove(deleting_key));
        throw;
    }
    std::vector<std::string> keys = client.self().run(store.list());
    std::erase(keys, deleting_key);
    client.remove_keys(store, keys);
    client.self().run(store.remove(deleting_key));
    if (keys.empty() && is_first_attempt) warn_user("that storage had nothing of this volume");
}

}  // namespace

std::vector<volume_summary> list_volumes(storage_client& client) {
    std::vector<volume_summary> all;
    for (const storage_site& site : client.sites()) {
        for (const std::string& name : volume_names(client, site)) {
            try {
                const volumes::volume_store volume = read_volume(client.looking(), site, name);
                client.self().run(volume.require_finished());
                if (volume.version() != 0) all.push_back({name, storage_text(site), volume.version(), count_files(volume.files())});
            } catch (const covey::storage::storage_error& e) {
                warn_user(e.what());
                all.push_back({name, storage_text(site)});
            }
        }
    }
    return all;
}

void warn_of_only_copies(observer& looking, const covey::member& daemon) try {
    if (daemon_id_of(daemon) == 0) return;
    storage_client storage(looking);
    for (const storage_site& site : storage.ask(survey_storage)) {
        if (site.daemon != daemon_id_of(daemon) || !site.has_storage || !site.location.empty() || !site.failure.empty()) continue;
        if (const std::set<std::string> names = volume_names(storage, site); !names.empty())
            warn_user("the state directory of ", site.name,
                      " has the only copy of these volumes: ", list_of_names({names.begin(), names.end()}, 5),
                      "; they are out of reach until it runs again, so keep its disk, or start it once more and move them with `peerd "
                      "volume get` and `put`");
    }
} catch (const std::exception&) {
    // The cluster has no records.
}

volumes::file_set list_files(storage_client& client, const storage_options& options) {
    const named_volume found = find_named_volume(client, options);
    const volumes::file_set files = client.self().run(found.store.value().files_at(found.version.value_or(found.store.value().version())));
    volumes::file_set chosen = select_files(files, path_in_volume(options.item), options.name);
    std::erase_if(chosen, [&files](const auto& each) { return volumes::has_files_below(files, each.first); });
    return chosen;
}

file_count remove_files(storage_client& client, const storage_options& options) {
    const storage_site site = options.daemon.empty() ? client.ask(find_volume, options.name, false) : client.sites().front();
    if (site.daemon == 0 && volumes::split_version(options.name))
        throw_failure(failure_code::not_found, "there is no volume " + printable(options.name), "`peerd volume prune` removes versions");
    if (site.daemon == 0) throw_no_volume(options.name);
    if (!options.item.empty()) return remove_path(client, site, options);
    const covey::storage::store store = client.open(site, volume_folder(options.name));
    check_unused(client, store, options.name);
    delete_whole_volume(client, store, options.name);
    client.ask(forget_volume, options.name, site.daemon);
    return {options.name};
}

pruned_volume prune_versions(storage_client& client, const storage_options& options) {
    named_volume found = find_named_volume(client, options);
    if (found.version)
        throw_failure(failure_code::bad_argument, "a whole volume is pruned",
                      "write " + printable(found.name) + ", and choose with --keep");
    const std::function<std::vector<std::uint64_t>()> find_pins = [&] { return client.ask(find_volume_pins, found.name); };
    volume_retention rule{options.count};
    if (options.count == 0)
        rule = client.ask(retain_volume, found.name, std::optional<volume_retention>(), false).value_or(volume_retention());
    const auto age_ms = static_cast<std::int64_t>(std::min<std::uint64_t>(rule.age_s, UINT32_MAX) * 1000);
    const std::int64_t since_ms = age_ms != 0 ? wall_clock_ms() - age_ms : INT64_MAX;
    const volumes::prune_result done =
        client.self().run(volumes::prune_volume(&found.store.value(), rule.keep, &find_pins, nullptr, since_ms));
    return {found.name, found.store.value().version(), done};
}

}  // namespace peerd::client
