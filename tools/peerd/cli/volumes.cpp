// `peerd volume`.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/daemon/upgrade_notes.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/storage/kept_access.hpp>
#include <peerd/storage/volume_retention.hpp>

#include <cstdio>
#include <filesystem>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

struct kept_source {
    observer& looking;
    covey::peer_id daemon;
    std::string id;

    kept_reply ask(kept_operation what, const std::string& path = {}, std::uint64_t position = 0) const {
        return looking.call(covey::on(daemon, {.deadline = std::chrono::minutes(5)}), use_kept_files, what, id, path, position);
    }
};

void fetch_kept_file(const kept_source& from, const kept_entry& entry, int folder, const std::string& name) {
    constexpr std::int64_t second_ns = 1'000'000'000;
    covey::util::descriptor file = volumes::open_below(folder, name, O_WRONLY | O_CREAT | O_EXCL);
    if (!file) volumes::throw_file_error("create", entry.path);
    for (std::uint64_t at = 0; at < entry.size;) {
        const covey::storage::bytes data = from.ask(kept_operation::read, entry.path, at).data;
        if (data.empty()) throw std::runtime_error("cannot fetch " + printable(entry.path) + ": it has changed");
        if (!covey::util::write_all(file.get(), data)) volumes::throw_file_error("write", entry.path);
        at += data.size();
    }
    const std::array<timespec, 2> times{{{0, UTIME_OMIT}, {entry.modified_ns / second_ns, entry.modified_ns % second_ns}}};
    futimens(file.get(), times.data());
    fchmod(file.get(), entry.mode & 0777);
    if (close(file.release()) != 0) volumes::throw_file_error("write", entry.path);
}

/// It follows no link. Returns the number of files.
std::size_t fetch_kept_folder(const kept_source& from, const std::string& target) {
    using volumes::entry_kind;
    const std::vector<kept_entry> entries = from.ask(kept_operation::list_entries).entries;
    if (!std::filesystem::create_directories(target) && !std::filesystem::is_empty(target))
        throw std::runtime_error(printable(target) + " has files already; name a new folder after the id");
    const covey::util::descriptor top = volumes::open_folder(target);
    std::size_t count = 0;
    for (const kept_entry& each : entries) {
        if (!volumes::is_contained(each.path)) throw std::runtime_error("the daemon has sent an invalid path");
        const char* const name = volumes::name_in_parent(each.path);
        const covey::util::descriptor folder = volumes::open_parent(top.get(), each.path);
        const auto kind = static_cast<entry_kind>(each.kind);
        const bool is_made = folder && (kind == entry_kind::folder ? mkdirat(folder.get(), name, each.mode | S_IRWXU) == 0
                                        : kind == entry_kind::link ? symlinkat(each.target.c_str(), folder.get(), name) == 0
                                                                   : true);
        if (!is_made) volumes::throw_file_error("create", each.path);
        if (kind == entry_kind::file) fetch_kept_file(from, each, folder.get(), name);
        count += kind != entry_kind::folder ? 1U : 0U;
    }
    return count;
}

void run_volume_kept(storage_client& client, const storage_options& options) {
    nlohmann::json all = nlohmann::json::array();
    for (const covey::member& daemon : state_daemons(client.looking())) {
        if (!options.daemon.empty() && options.daemon != daemon.name() && options.daemon != to_hex(daemon_id_of(daemon))) continue;
        const kept_source source{client.looking(), daemon.id(), options.name};
        std::vector<kept_folder> folders;
        try {
            folders = source.ask(kept_operation::list_folders).folders;
        } catch (const covey::error& e) {
            client.leave_out(daemon.name(), e.what(), options.name.empty());
        }
        for (const kept_folder& each : folders) {
            all.push_back({{"id", each.id},
                           {"job", each.job},
                           {"volume", each.volume},
                           {"time", utc_time_of(each.time_s)},
                           {"daemon", daemon.name()}});
            if (each.id != options.name) continue;
            if (options.forgets) {
                source.ask(kept_operation::remove);
                return static_cast<void>(std::printf("deleted the kept files of job %s\n", printable(each.job).c_str()));
            }
            volume_folder(each.volume);
            const std::string target = options.local.empty() ? each.volume : options.local;
            const std::size_t count = fetch_kept_folder(source, target);
            return static_cast<void>(std::printf("fetched %zu file%s into %s; free their space with: peerd volume kept %s --remove\n",
                                                 count, count == 1 ? "" : "s", printable(target).c_str(), printable(each.id).c_str()));
        }
    }
    if (!options.name.empty()) throw std::runtime_error("no running daemon keeps files under that id; `peerd volume kept` lists them");
    print_listing(all, {"id", "job", "volume", "time", "daemon"}, options.mesh.json);
}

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

command_line::command<storage_options> add_storage_command(command_line& line, CLI::App& group, const char* name, const char* help,
                                                           void (*run)(storage_client&, const storage_options&), bool lists) {
    const auto added = line.add<storage_options>(group, name, help, [run, lists](const storage_options& options) {
        observer looking(options.mesh, "peerd-storage");
        storage_client client(looking, options.daemon);
        run(client, options);
        if (lists) client.require_whole_list();
        return worked;
    });
    add_value(added.syntax, "--daemon", "NAME", added.options.daemon, "Only the storage of this daemon, if theirs differ");
    add_mesh_options(added.syntax, added.options.mesh, lists ? "an array" : nullptr);
    return added;
}

void add_volumes(command_line& line) {
    CLI::App& group = line.add_group("volume", "List, upload, fetch and delete the files and versions of volumes");
    const auto add = [&](const char* name, const char* help, void (*run)(storage_client&, const storage_options&), bool lists = false) {
        const auto added = add_storage_command(line, group, name, help, run, lists);
        added.syntax.add_option("NAME", added.options.name, "The volume, or NAME@VERSION to read a version")
            ->check(check_by(volume_folder))
            ->required(run != run_volume_list);
        return added;
    };
    const auto add_path = [](const command_line::command<storage_options>& to, const char* help) {
        return to.syntax.add_option("PATH", to.options.item, help)->check(check_by(path_in_volume));
    };
    add_path(add("list", "List the volumes, or the files of one", run_volume_list, true), "Only this folder");

    const auto put = add("put", "Store a file, or the contents of a folder, in one commit", run_volume_put);
    add_value(put.syntax, "SOURCE", "PATH", put.options.local, "A local file or folder")->required()->check(CLI::ExistingPath);
    add_path(put, "Its path in the volume (default: the top)");
    put.syntax.add_flag("--mirror", put.options.mirrors, "Also remove the files below that path that the folder lacks");

    const auto get = add("get", "Fetch a file, a folder or a whole volume", run_volume_get);
    add_path(get, "A file or folder in the volume (default: /)");
    add_value(get.syntax, "TARGET", "PATH", get.options.local, "Its local path, or - for standard output (default: its name)");
    get.syntax.add_flag("--force", get.options.overwrites, "Replace local files");

    const auto history = add("history", "List the versions of a volume, the latest first", run_volume_history, true);
    add_count(history.syntax, "--limit", history.options.count = 100, "Number of versions to list", 1, 1U << 30)->capture_default_str();

    const auto prune = add("prune", "Remove the old versions that no job, schedule or build needs, and free their space", run_volume_prune);
    add_count(prune.syntax, "--keep", prune.options.count,
              "Number of the latest versions to keep; without it, a retention of the volume applies", 1, 1U << 30)
        ->default_str("1");

    add("restore", "Make NAME@VERSION the latest version, and restart the apps that write it", run_volume_restore);

    auto [retain, rule] = add("retain", "Show or set which versions the daemons keep when they prune, every hour", run_volume_retain);
    add_count(retain, "--keep", rule.count, "Number of the latest versions to keep", 1, 1U << 30);
    add_duration(retain, "--for", rule.age_s, "Also keep all versions of this past time", 1, 1U << 30);
    retain.add_flag("--all", rule.forgets, "Keep all versions again")->excludes("--keep", "--for");

    const auto kept = add_storage_command(line, group, "kept", "List or fetch the files that were kept because they could not be committed",
                                          run_volume_kept, true);
    kept.syntax.add_option("ID", kept.options.name, "Fetch these files; the job's log has the id");
    add_value(kept.syntax, "TARGET", "PATH", kept.options.local, "A new local folder (default: the volume's name)");
    kept.syntax.add_flag("--remove", kept.options.forgets, "Delete them instead")->needs("ID")->excludes("TARGET");

    const auto erase = add("remove", "Delete a volume that nothing uses, or files in it", run_volume_delete);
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
    add_value(check.syntax, "STATE_DIR", "PATH", check.options.local, "The --state-dir of a daemon that is stopped; it stays unchanged")
        ->required();
    add_share_commands(line, group);
}

}  // namespace peerd
