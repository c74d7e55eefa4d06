// `peerd volume`, and the option --volume.
#include <peerd/cli/storage_client.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/text.hpp>
#include <peerd/storage/transfer.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <filesystem>
#include <set>

namespace peerd {

namespace {

/// Returns an empty text for the whole volume. Throws std::runtime_error.
std::string path_in_volume(const std::string& given) {
    std::string path = std::filesystem::path(given).relative_path().lexically_normal();
    if (path.ends_with('/')) path.pop_back();
    if (path.empty() || path == ".") return {};
    if (!covey::durable::detail::is_contained(path))
        throw std::runtime_error("a path in a volume has no \"..\", at most 4000 bytes, and names of at most 255");
    return path;
}

std::string path_below(const std::string& folder, const std::string& name) { return folder.empty() ? name : folder + "/" + name; }

[[noreturn]] void throw_no_volume(const std::string& name) {
    throw std::runtime_error("there is no volume " + printable(name) + "; `peerd volume list` lists them");
}

storage_site site_of_volume(storage_client& client, const storage_options& options, bool creates) {
    storage_site site = options.daemon.empty() ? client.ask(find_volume, options.name, creates) : client.sites().front();
    if (site.daemon == 0) throw_no_volume(options.name);
    return site;
}

volume_store read_volume(storage_client& client, const storage_site& site, const std::string& name) {
    volume_store volume(client.open(site, volume_folder(name)));
    client.self().run(volume.refresh());
    return volume;
}

/// Returns the file at the command's path, or those below it. Throws if there is no such thing.
std::vector<std::string> select_files(const volume_store& volume, const storage_options& options) {
    if (volume.version() == 0) throw_no_volume(options.name);
    const std::string path = path_in_volume(options.item), prefix = path_below(path, "");
    std::vector<std::string> paths;
    for (const auto& each : volume.files()) {
        if (each.first == path || each.first.starts_with(prefix)) paths.push_back(each.first);
    }
    if (paths.empty() && !path.empty()) throw std::runtime_error("the volume " + printable(options.name) + " has no " + printable(path));
    return paths;
}

void print_file_count(const char* verb, std::size_t count, const std::string& name, const volume_store& volume) {
    std::printf("%s %zu file%s; volume %s is at version %s\n", verb, count, count == 1 ? "" : "s", printable(name).c_str(),
                std::to_string(volume.version()).c_str());
}

void warn_of_default_storage(observer& looking, const storage_site& site, const std::string& name) {
    if (!site.location.empty() || state_daemons(looking).size() < 2) return;
    std::fprintf(stderr, "peerd: warning: the volume %s is only on the disk of daemon %s; give all daemons the same --storage\n",
                 printable(name).c_str(), printable(site.name).c_str());
}

void list_all_volumes(storage_client& client, bool as_json) {
    nlohmann::json all = nlohmann::json::array();
    for (const storage_site& site : client.sites()) {
        std::set<std::string> names;
        for (const std::string& folder : client.backend(site)->folders("volumes/")) names.insert(folder.substr(0, folder.find('/')));
        for (const std::string& name : names) {
            nlohmann::json row{{"volume", name}, {"files", nullptr}, {"version", nullptr}, {"storage", storage_text(site)}};
            try {
                const volume_store volume = read_volume(client, site, name);
                if (volume.version() == 0) continue;
                row["files"] = volume.files().size();
                row["version"] = volume.version();
            } catch (const covey::storage::storage_error& e) {
                std::fprintf(stderr, "peerd: warning: %s\n", printable(e.what()).c_str());
            }
            all.push_back(std::move(row));
        }
    }
    print_listing(all, {"volume", "files", "version", "storage"}, as_json);
}

void run_volume_list(storage_client& client, const storage_options& options) {
    if (options.name.empty()) return list_all_volumes(client, options.mesh.json);
    const volume_store volume = read_volume(client, site_of_volume(client, options, false), options.name);
    nlohmann::json all = nlohmann::json::array();
    for (const std::string& path : select_files(volume, options)) {
        if (options.mesh.json) {
            all.push_back({{"path", path}, {"executable", volume.files().at(path).is_executable}});
        } else {
            std::puts(printable(path).c_str());
        }
    }
    if (options.mesh.json) print_json(all);
}

/// Follows links to files, as in a model cache. A link to a folder could form a cycle.
void collect_sources(const std::filesystem::path& source, const std::string& path, local_files& sources) {
    if (std::filesystem::is_regular_file(source)) {
        sources[path_in_volume(path)] = source;
    } else if (std::filesystem::is_directory(std::filesystem::symlink_status(source))) {
        for (const auto& each : std::filesystem::directory_iterator(source))
            collect_sources(each, path_below(path, each.path().filename()), sources);
    } else {
        throw std::runtime_error("cannot store " + printable(source.string()) + ": it is not a file, a folder or a link to a file");
    }
}

bool has_folder(const file_set& files, const std::string& path) {
    const auto next = files.lower_bound(path + "/");
    return next != files.end() && next->first.starts_with(path + "/");
}

void check_nothing_in_the_way(const file_set& files, const std::string& path) {
    std::string obstacle = has_folder(files, path) ? "folder " + path : "";
    for (std::size_t end = path.find('/'); end != path.npos; end = path.find('/', end + 1)) {
        if (files.contains(path.substr(0, end))) obstacle = "file " + path.substr(0, end);
    }
    if (!obstacle.empty())
        throw std::runtime_error(printable("cannot store " + path + ": the " + obstacle + " is in its way; delete that first"));
}

void run_volume_put(storage_client& client, const storage_options& options) {
    const std::filesystem::path source = options.local;
    const std::string path = path_in_volume(options.item);
    local_files sources;
    collect_sources(std::filesystem::canonical(source), path, sources);
    const storage_site site = site_of_volume(client, options, true);
    volume_store volume = read_volume(client, site, options.name);
    if (volume.version() == 0 && !options.daemon.empty() && client.ask(find_volume, options.name, false).daemon != 0)
        throw std::runtime_error("another daemon has the volume " + printable(options.name) + "; leave out --daemon");
    const file_set base = volume.files();
    if (sources.contains(path) && (path.empty() || options.item.ends_with('/') || has_folder(base, path))) {
        sources.clear();
        sources[path_in_volume(path_below(path, source.filename()))] = source;
    }
    for (const auto& each : sources) check_nothing_in_the_way(base, each.first);
    if (volume.version() == 0) {
        // An interrupted upload then leaves a volume that can be listed and deleted.
        client.self().run(volume.commit(&base, &base, true));
        warn_of_default_storage(client.looking(), client.ask(find_volume, options.name, true), options.name);
    }
    file_set local = base;
    client.self().run(upload_files(volume, sources, local));
    client.self().run(volume.commit(&base, &local));
    print_file_count("stored", sources.size(), options.name, volume);
}

void print_volume_file(storage_client& client, const volume_store& volume, const std::string& path) {
    if (!volume.files().contains(path)) throw std::runtime_error("only a single file can be written to standard output");
    for (const std::string& hash : volume.files().at(path).chunks) {
        const covey::storage::bytes chunk = client.self().run(volume.read_chunk(hash, path));
        if (std::fwrite(chunk.data(), 1, chunk.size(), stdout) != chunk.size()) return;  // main reports it
    }
}

void run_volume_get(storage_client& client, const storage_options& options) {
    const volume_store volume = read_volume(client, site_of_volume(client, options, false), options.name);
    const std::vector<std::string> paths = select_files(volume, options);
    const std::string path = path_in_volume(options.item);
    if (options.local == "-") return print_volume_file(client, volume, path);
    const std::string name = path.empty() ? options.name : path.substr(path.rfind('/') + 1);
    std::string target = options.local.empty() ? name : options.local;
    if (volume.files().contains(path) && (target.ends_with('/') || std::filesystem::is_directory(options.local)))
        target = path_below(target, name);
    local_files targets;
    for (const std::string& each : paths) {
        const std::string& file = targets[each] = path.empty() ? path_below(target, each) : target + each.substr(path.size());
        const std::filesystem::file_status status = std::filesystem::symlink_status(file);
        if (!std::filesystem::exists(status)) continue;
        if (!std::filesystem::is_regular_file(status)) throw std::runtime_error(printable(file) + " exists, and is not a regular file");
        if (!options.overwrites) throw std::runtime_error(printable(file) + " exists; add --force to replace it");
    }
    if (paths.empty()) std::filesystem::create_directories(target);
    client.self().run(download_files(volume, targets));
    print_file_count("fetched", paths.size(), options.name, volume);
}

void check_unused(storage_client& client, const covey::storage::store& store, const std::string& name) {
    client.ask(require_unused_volume, name, client.self().run(store.sub(covey::durable::detail::user_prefix).list()));
}

/// A job that comes after the mark cannot mount the volume, and one that came before it is seen by the second check.
void delete_whole_volume(storage_client& client, const covey::storage::store& store, const std::string& name) {
    using covey::durable::detail::deleting_key;
    const bool is_first_attempt = client.self().run(store.create(deleting_key, covey::bytes_view()));
    try {
        check_unused(client, store, name);
    } catch (const std::exception&) {
        if (is_first_attempt) client.self().run(store.remove(deleting_key));
        throw;
    }
    std::vector<std::string> keys = client.self().run(store.list());
    std::erase(keys, deleting_key);
    client.self().run(remove_keys(store, keys));
    client.self().run(store.remove(deleting_key));
    if (keys.empty() && is_first_attempt) std::fputs("peerd: warning: that storage had nothing of this volume\n", stderr);
}

void run_volume_delete(storage_client& client, const storage_options& options) {
    if (options.forgets) {
        if (!client.ask(forget_volume, options.name, daemon_id{0})) throw std::runtime_error("no daemon is recorded for that volume");
        return;
    }
    const storage_site site = site_of_volume(client, options, false);
    const covey::storage::store store = client.open(site, volume_folder(options.name));
    check_unused(client, store, options.name);
    if (options.item.empty()) {
        delete_whole_volume(client, store, options.name);
        client.ask(forget_volume, options.name, site.daemon);
        std::printf("deleted volume %s\n", printable(options.name).c_str());
        return;
    }
    volume_store volume = read_volume(client, site, options.name);
    file_set removed;
    const file_set none;
    for (const std::string& path : select_files(volume, options)) removed[path] = {};
    client.self().run(volume.commit(&removed, &none));
    print_file_count("deleted", removed.size(), options.name, volume);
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
    CLI::Option* const volume = command
                                    .add_option("--volume", CLI::callback_t(add),
                                                "Volume to provide as the folder PATH, whose changes are committed; may be repeated")
                                    ->type_name("NAME=PATH")
                                    ->take_all();
    const auto keep = [&settings](unsigned seconds) { settings.commit_every_s = seconds; };
    command.add_option_function<unsigned>("--commit-every", keep, "Time between commits of the volumes; 0: only at the end (default 5s)")
        ->type_name("DURATION")
        ->transform(as_seconds())
        ->needs(volume);
}

void prepare_volumes(observer& looking, const job_settings& settings) {
    const std::vector<volume_mount> mounts = volume_mounts(settings);
    if (mounts.empty()) return;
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
    for (const volume_mount& each : mounts) {
        const storage_site site = ask_daemon(looking, daemon, std::chrono::minutes(5), find_volume, each.name, true);
        if (site.has_volume) continue;
        std::fprintf(stderr, "peerd: the volume %s is new, and starts empty\n", printable(each.name).c_str());
        warn_of_default_storage(looking, site, each.name);
    }
}

void add_volumes(command_line& line) {
    CLI::App& group = *line.app.add_subcommand("volume", "List, upload, fetch and delete the files of volumes");
    group.require_subcommand(1);
    const auto add_name = [](const command_line::command<storage_options>& to) {
        return to.syntax.add_option("NAME", to.options.name, "The volume")->check(check_by(volume_folder));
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

    const auto erase =
        add_storage_command(line, group, "remove", "Delete a volume that nothing uses, or files in it", run_volume_delete, false);
    add_name(erase)->required();
    // An unset variable of a script must not select the whole volume.
    CLI::Option* const part = add_path(erase, "Only this file or folder")->check([](const std::string& text) {
        return std::string(text.empty() ? "it is empty" : "");
    });
    erase.syntax.add_flag("--forget", erase.options.forgets, "Delete no file, but forget which lost daemon had the volume")->excludes(part);
}

}  // namespace peerd
