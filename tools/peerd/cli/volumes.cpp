// `peerd volume`.
#include <peerd/cli/json_results.hpp>
#include <peerd/cli/storage_commands.hpp>
#include <peerd/common/text.hpp>
#include <peerd/daemon/upgrade_notes.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/storage/volume_retention.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>

namespace peerd {

namespace {

void print_file_count(const char* verb, const client::file_count& done) {
    std::printf("%s %zu file%s; volume %s is at version %s\n", verb, done.files, done.files == 1 ? "" : "s", printable(done.volume).c_str(),
                std::to_string(done.version).c_str());
}

void run_volume_list(storage_client& storage, const storage_options& options) {
    if (options.name.empty())
        return print_listing(result_json(client::list_volumes(storage)), {"volume", "files", "version", "storage"}, options.mesh.json);
    const volumes::file_set files = client::list_files(storage, options);
    if (options.mesh.json) return print_json(result_json(files));
    for (const auto& [path, entry] : files)
        std::printf("%s%s\n", printable(path).c_str(), entry.kind == volumes::entry_kind::folder ? "/" : "");
}

void run_volume_put(storage_client& storage, const storage_options& options) {
    print_file_count("stored", client::put_files(storage, options));
}

void run_volume_get(storage_client& storage, const storage_options& options) {
    const client::file_count done = client::get_files(storage, options, options.local == "-" ? stdout : nullptr);
    if (options.local == "-") return;
    if (!done.is_of_named_version) return print_file_count("fetched", done);
    std::printf("fetched %zu file%s of %s\n", done.files, done.files == 1 ? "" : "s", printable(options.name).c_str());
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
    const auto [name, version, done] = client::prune_versions(client, options);
    std::printf("removed %s versions and %s chunks; volume %s keeps %s versions, and is at version %s\n",
                std::to_string(done.versions).c_str(), std::to_string(done.chunks).c_str(), printable(name).c_str(),
                std::to_string(done.kept_versions).c_str(), std::to_string(version).c_str());
}

void run_volume_restore(storage_client& client, const storage_options& options) {
    const client::file_count done = client::restore_files(client, options);
    std::printf("restored %s, which changes %zu path%s; volume %s is at version %s\n", printable(options.name).c_str(), done.files,
                done.files == 1 ? "" : "s", printable(done.volume).c_str(), std::to_string(done.version).c_str());
}

void run_volume_retain(storage_client& client, const storage_options& options) {
    const named_volume found = find_named_volume(client, options);
    if (found.version) throw_failure(failure_code::bad_argument, "a retention is for a whole volume", "write " + printable(found.name));
    std::optional<volume_retention> rule;
    if (options.count != 0 || options.age_s != 0) rule = volume_retention{std::max(options.count, 1U), options.age_s};
    rule = client.ask(retain_volume, found.name, rule, rule.has_value() || options.forgets);
    std::string text = "all versions";
    if (rule) text = rule->keep == 1 ? "its latest version" : "its latest " + std::to_string(rule->keep) + " versions";
    if (rule && rule->age_s != 0) text += ", and those of the last " + std::to_string(rule->age_s) + " s";
    std::printf("volume %s keeps %s\n", printable(found.name).c_str(), text.c_str());
}

void run_volume_delete(storage_client& client, const storage_options& options) {
    if (options.forgets) {
        if (!client.ask(forget_volume, options.name, daemon_id{0})) throw std::runtime_error("no daemon is recorded for that volume");
        return;
    }
    const client::file_count done = client::remove_files(client, options);
    if (!options.item.empty()) return print_file_count("deleted", done);
    std::printf("deleted volume %s\n", printable(options.name).c_str());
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
    put.syntax.add_flag("--mirror", put.options.mirrors, "Also remove the files below that path that the folder lacks");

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
    add_value(prune.syntax, "--keep", "N", prune.options.count,
              "Number of the latest versions to keep; without it, a retention of the volume applies")
        ->check(CLI::Range(1U, 1U << 30))
        ->default_str("1");

    const auto restore = add_storage_command(
        line, group, "restore", "Make NAME@VERSION the latest version, and restart the apps that write it", run_volume_restore, false);
    add_name(restore)->required();

    const auto retain = add_storage_command(
        line, group, "retain", "Show or set which versions the daemons keep when they prune, every hour", run_volume_retain, false);
    add_name(retain)->required();
    CLI::Option* const count = add_value(retain.syntax, "--keep", "N", retain.options.count, "Number of the latest versions to keep")
                                   ->check(CLI::Range(1U, 1U << 30));
    CLI::Option* const age = add_value(retain.syntax, "--for", "DURATION", retain.options.age_s, "Also keep all versions of this past time")
                                 ->transform(as_seconds())
                                 ->check(CLI::Range(1U, 1U << 30));
    retain.syntax.add_flag("--all", retain.options.forgets, "Keep all versions again")->excludes(count)->excludes(age);

    const auto kept = add_storage_command(line, group, "kept", "List or fetch the files that were kept because they could not be committed",
                                          run_volume_kept, true);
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
    const auto check = line.add<storage_options>(
        group, "check-upgrade", "Name the stored apps, schedules and jobs that the upgrade affects", [](const storage_options& options) {
            for (const std::string& each : read_upgrade_notes(options.local)) std::puts(each.c_str());
            return worked;
        });
    check.syntax.add_option("STATE_DIR", check.options.local, "The --state-dir of a daemon that is stopped; it stays unchanged")
        ->required()
        ->type_name("PATH");
    add_share_commands(line, group);
}

}  // namespace peerd
