// `peerd volume`.
#include <peerd/cli/volume_client.hpp>
#include <peerd/common/text.hpp>
#include <peerd/storage/counted_storage.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <set>

namespace peerd {

namespace {

void list_all_volumes(storage_client& client, bool as_json) {
    nlohmann::json all = nlohmann::json::array();
    for (const storage_site& site : client.sites()) {
        std::set<std::string> names;
        for (const std::string& folder : client.backend(site)->folders("volumes/")) names.insert(folder.substr(0, folder.find('/')));
        for (const std::string& name : names) {
            nlohmann::json row{{"volume", name}, {"files", nullptr}, {"version", nullptr}, {"storage", storage_text(site)}};
            try {
                const volumes::volume_store volume = read_volume(client.looking(), site, name);
                client.self().run(volume.require_finished());
                if (volume.version() == 0) continue;
                row["files"] = count_files(volume.files());
                row["version"] = volume.version();
            } catch (const covey::storage::storage_error& e) {
                std::fprintf(stderr, "peerd: warning: %s\n", printable(e.what()).c_str());
            }
            all.push_back(std::move(row));
        }
    }
    print_listing(all, {"volume", "files", "version", "storage"}, as_json);
}

nlohmann::json describe_entry(const std::string& path, const volumes::file_entry& entry) {
    constexpr std::array kinds{"file", "folder", "link"};
    const bool is_file = entry.kind == volumes::entry_kind::file;
    nlohmann::json row{{"path", path},
                       {"executable", is_file && (entry.mode & 0100) != 0},
                       {"type", kinds.at(static_cast<std::size_t>(entry.kind))},
                       {"bytes", nullptr},
                       {"modified", nullptr}};
    if (const std::optional<std::uint64_t> size = entry.size()) row["bytes"] = *size;
    if (entry.modified) row["modified"] = utc_time_of(entry.modified->seconds);
    if (entry.kind == volumes::entry_kind::link) row["target"] = entry.target;
    return row;
}

/// It shows only the folders that are empty.
void run_volume_list(storage_client& client, const storage_options& options) {
    if (options.name.empty()) return list_all_volumes(client, options.mesh.json);
    const named_volume found = find_named_volume(client, options);
    const volumes::file_set files = client.self().run(found.store.value().files_at(found.version.value_or(found.store.value().version())));
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [path, entry] : select_files(files, path_in_volume(options.item), options.name)) {
        const bool is_folder = entry.kind == volumes::entry_kind::folder;
        if (is_folder && volumes::has_files_below(files, path)) continue;
        if (options.mesh.json) {
            all.push_back(describe_entry(path, entry));
        } else {
            std::printf("%s%s\n", printable(path).c_str(), is_folder ? "/" : "");
        }
    }
    if (options.mesh.json) print_json(all);
}

void run_volume_history(storage_client& client, const storage_options& options) {
    const named_volume found = find_named_volume(client, options);
    const volumes::volume_store& volume = found.store.value();
    const std::uint64_t first = std::min(found.version.value_or(UINT64_MAX), volume.version());
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [number, note] : client.self().run(volumes::read_history(&volume, first, options.count))) {
        nlohmann::json& row =
            all.emplace_back(nlohmann::json{{"version", number}, {"time", nullptr}, {"by", nullptr}, {"changes", nullptr}});
        if (note.time_ms != 0) row.update({{"time", utc_time_of(note.time_ms / 1000)}, {"by", note.by}, {"changes", note.changes}});
    }
    print_listing(all, {"version", "time", "by", "changes"}, options.mesh.json);
}

void run_volume_prune(storage_client& client, const storage_options& options) {
    named_volume found = find_named_volume(client, options);
    if (found.version) throw std::runtime_error("a whole volume is pruned; write " + printable(found.name) + ", and choose with --keep");
    if (const std::optional<std::string> old = find_daemon_of_first_format(state_daemons(client.looking())))
        throw std::runtime_error("daemon " + printable(*old) + " could not read a pruned volume; upgrade its peerd");
    const std::function<std::vector<volumes::volume_pin>()> find_pins = [&] { return client.ask(find_volume_pins, found.name); };
    const volumes::prune_result done = client.self().run(volumes::prune_volume(&found.store.value(), options.count, &find_pins));
    std::printf("removed %s versions and %s chunks; volume %s keeps %s versions, and is at version %s\n",
                std::to_string(done.versions).c_str(), std::to_string(done.chunks).c_str(), printable(found.name).c_str(),
                std::to_string(done.kept_versions).c_str(), std::to_string(found.store->version()).c_str());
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
    if (keys.empty() && is_first_attempt) std::fputs("peerd: warning: that storage had nothing of this volume\n", stderr);
}

void run_volume_delete(storage_client& client, const storage_options& options) {
    if (options.forgets) {
        if (!client.ask(forget_volume, options.name, daemon_id{0})) throw std::runtime_error("no daemon is recorded for that volume");
        return;
    }
    const storage_site site = options.daemon.empty() ? client.ask(find_volume, options.name, false) : client.sites().front();
    if (site.daemon == 0 && volumes::split_version(options.name))
        throw std::runtime_error("there is no volume " + printable(options.name) + "; `peerd volume prune` removes versions");
    if (site.daemon == 0) throw_no_volume(options.name);
    const covey::storage::store store = client.open(site, volume_folder(options.name));
    check_unused(client, store, options.name);
    if (options.item.empty()) {
        delete_whole_volume(client, store, options.name);
        client.ask(forget_volume, options.name, site.daemon);
        std::printf("deleted volume %s\n", printable(options.name).c_str());
        return;
    }
    volumes::volume_store volume = read_volume(client.looking(), site, options.name);
    if (volume.version() == 0) throw_no_volume(options.name);
    const volumes::file_set chosen = select_files(volume.files(), path_in_volume(options.item), options.name);
    volumes::file_changes removals;
    for (const auto& each : chosen) removals[each.first] = std::nullopt;
    client.self().run(volume.commit(&removals));
    print_file_count("deleted", count_files(chosen), options.name, volume.version());
}

}  // namespace

void add_volumes(command_line& line) {
    CLI::App& group = *line.app.add_subcommand("volume", "List, upload, fetch and delete the files and versions of volumes");
    group.require_subcommand(1);
    const auto add_name = [](const command_line::command<storage_options>& to) {
        return to.syntax.add_option("NAME", to.options.name, "The volume, or NAME@VERSION to read a version")
            ->check(check_by(volume_folder));
    };
    const auto add_path = [](const command_line::command<storage_options>& to, const char* help) {
        return to.syntax.add_option("PATH", to.options.item, help)->check(check_by(path_in_volume));
    };
    const auto list = add_storage_command(line, group, "list", "List the volumes, or the files of one", run_volume_list, true);
    add_name(list);
    add_path(list, "Only this folder");

    const auto put =
        add_storage_command(line, group, "put", "Store a file, or the contents of a folder, in one commit", run_volume_put, false);
    add_name(put)->required();
    put.syntax.add_option("SOURCE", put.options.local, "A local file or folder")->required()->type_name("PATH")->check(CLI::ExistingPath);
    add_path(put, "Its path in the volume (default: the top)");

    const auto get = add_storage_command(line, group, "get", "Fetch a file, a folder or a whole volume", run_volume_get, false);
    add_name(get)->required();
    add_path(get, "A file or folder in the volume (default: /)");
    get.syntax.add_option("TARGET", get.options.local, "Its local path, or - for standard output (default: its name)")->type_name("PATH");
    get.syntax.add_flag("--force", get.options.overwrites, "Replace local files");

    const auto history =
        add_storage_command(line, group, "history", "List the versions of a volume, the latest first", run_volume_history, true);
    add_name(history)->required();
    add_value(history.syntax, "--limit", "N", history.options.count = 100, "Number of versions to list")
        ->check(CLI::Range(1U, 1U << 30))
        ->capture_default_str();

    const auto prune =
        add_storage_command(line, group, "prune", "Remove the old versions that no job, schedule or build needs, and free their space",
                            run_volume_prune, false);
    add_name(prune)->required();
    add_value(prune.syntax, "--keep", "N", prune.options.count = 1, "Number of the latest versions to keep")
        ->check(CLI::Range(1U, 1U << 30))
        ->capture_default_str();

    const auto kept =
        add_storage_command(line, group, "kept", "List or fetch the files that were kept when a last commit failed", run_volume_kept, true);
    CLI::Option* const id = kept.syntax.add_option("ID", kept.options.name, "Fetch these files; the job's log has the id");
    CLI::Option* const target =
        kept.syntax.add_option("TARGET", kept.options.local, "A new local folder (default: the volume's name)")->type_name("PATH");
    kept.syntax.add_flag("--remove", kept.options.forgets, "Delete them instead")->needs(id)->excludes(target);

    const auto erase =
        add_storage_command(line, group, "remove", "Delete a volume that nothing uses, or files in it", run_volume_delete, false);
    add_name(erase)->required();
    // An unset variable of a script must not select the whole volume.
    CLI::Option* const part = add_path(erase, "Only this file or folder")->check([](const std::string& text) {
        return std::string(text.empty() ? "it is empty" : "");
    });
    erase.syntax.add_flag("--forget", erase.options.forgets, "Delete no file, but forget which lost daemon had the volume")->excludes(part);
    add_share_commands(line, group);
}

}  // namespace peerd
