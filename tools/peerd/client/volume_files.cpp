// Stores and fetches the files of a volume.
#include <peerd/client/app_turns.hpp>
#include <peerd/client/database_journals.hpp>
#include <peerd/client/version_warnings.hpp>
#include <peerd/client/volumes.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/storage/dangling_links.hpp>

#include <cstdio>
#include <ctime>
#include <filesystem>
#include <list>

#include <sys/stat.h>

namespace peerd::client {

namespace {

using volumes::entry_kind;

std::function<void(const std::string&)> progress_printer(const char* verb) {
    return [verb](const std::string& text) { std::fprintf(stderr, "peerd: %s %s\n", verb, text.c_str()); };
}

/// Follows a link.
volumes::local_change change_for(const std::string& source) {
    struct stat status {};
    if (stat(source.c_str(), &status) != 0) volumes::throw_file_error("read", source);
    if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode))
        throw_failure(failure_code::bad_argument, "cannot store " + printable(source) + ": it is not a file, a folder or a link");
    const volumes::local_file file = volumes::describe_file(status);
    return {file.entry, source, file.size()};
}

/// A link to a file outside the folder, as in a model cache, is stored as that file.
volumes::local_changes collect_folder(const std::string& source, const std::string& path) {
    const volumes::folder_listing listed = volumes::list_folder(volumes::open_folder(source).get());
    if (!listed.is_whole) throw_failure(failure_code::conflict, "cannot store " + printable(source) + ": it is being written");
    for (const auto& [name, why] : listed.left_out)
        throw_failure(failure_code::bad_argument, printable("cannot store " + path_below(source, name) + ": " + why));
    for (const std::string& name : listed.simplified)
        std::fprintf(stderr, "peerd: warning: %s loses its setuid, setgid or sticky bit\n", printable(name).c_str());
    volumes::local_changes changes;
    if (!path.empty()) changes[path] = change_for(source);
    for (const auto& [name, file] : listed.files) {
        const std::string local = path_below(source, name), stored = path.empty() ? name : path_in_volume(path_below(path, name));
        std::error_code leads_nowhere;
        const bool leaves = file.entry.kind == entry_kind::link && volumes::leaves_its_tree(name, file.entry);
        if (leaves && std::filesystem::is_directory(local, leads_nowhere))
            std::fprintf(stderr, "peerd: warning: %s is stored as a link, without the folder that it leads to\n", printable(name).c_str());
        const bool is_followed = leaves && std::filesystem::is_regular_file(local, leads_nowhere);
        changes.emplace_hint(changes.end(), stored,
                             is_followed ? change_for(local) : volumes::local_change{file.entry, local, file.size()});
        if (!is_followed) continue;
        const std::string target = std::filesystem::canonical(local);
        for (const std::string& suffix : find_local_journals(target)) {
            if (!listed.files.contains(name + suffix)) changes[path_in_volume(stored + suffix)] = change_for(target + suffix);
        }
    }
    return changes;
}

bool is_folder_in(const volumes::file_set& files, const std::string& path) {
    const volumes::file_entry* const entry = volumes::find_file(files, path);
    return entry != nullptr ? entry->kind == entry_kind::folder : volumes::has_files_below(files, path);
}

void check_nothing_in_the_way(const volumes::file_set& files, const std::string& path, entry_kind kind) {
    std::string obstacle = kind != entry_kind::folder && volumes::has_files_below(files, path) ? "folder " + path : "";
    const std::string folders = kind == entry_kind::folder ? path + "/" : path;
    for (std::size_t end = folders.find('/'); end != folders.npos; end = folders.find('/', end + 1)) {
        const volumes::file_entry* const entry = volumes::find_file(files, path.substr(0, end));
        if (entry != nullptr && entry->kind != entry_kind::folder)
            obstacle = (entry->kind == entry_kind::link ? "link " : "file ") + path.substr(0, end);
    }
    if (!obstacle.empty())
        throw_failure(failure_code::conflict, printable("cannot store " + path + ": the " + obstacle + " is in its way"),
                      "delete that first");
}

/// An interrupted upload then leaves a volume that can be listed and deleted, but not mounted.
void create_volume(storage_client& client, const storage_options& options, named_volume& volume) {
    if (options.daemon.empty()) {
        volume.store = read_volume(client.looking(), client.ask(find_volume, volume.name, true), volume.name);
    } else if (const daemon_id home = client.ask(find_volume, volume.name, false).daemon; home != 0 && home != volume.site.daemon) {
        throw_failure(failure_code::conflict, "another daemon has the volume " + printable(volume.name), "leave out --daemon");
    }
    if (!volume.exists()) client.self().run(volume.store.value().storage().create(volumes::uploading_key, covey::bytes_view()));
    warn_of_default_storage(client.looking(), client.ask(find_volume, volume.name, true), volume.name);
}

void print_volume_file(storage_client& client, const volumes::volume_store& volume, const std::string& path,
                       const volumes::file_entry* entry, std::FILE* stream) {
    if (entry == nullptr || entry->kind != entry_kind::file)
        throw_failure(failure_code::bad_argument, "only a single file can be written to standard output");
    constexpr std::size_t max_held_chunks = 4;  // the pieces of an edited file alternate between chunks
    std::list<std::pair<volumes::chunk_name, covey::storage::bytes>> held;
    for (const volumes::file_piece& each : entry->pieces) {
        const auto found = std::ranges::find_if(held, [&each](const auto& other) { return other.first == each.chunk; });
        if (found != held.end()) held.splice(held.begin(), held, found);
        if (found == held.end()) held.emplace_front(each.chunk, client.self().run(volume.read_chunk(each.chunk, path)));
        if (held.size() > max_held_chunks) held.pop_back();
        const covey::storage::bytes& chunk = held.front().second;
        const covey::bytes_view piece = volumes::piece_in(chunk, each);
        if (std::fwrite(piece.data(), 1, piece.size(), stream) != piece.size()) return;
    }
}

volumes::file_set contents_of_folder(const volumes::file_set& files, const std::string& path, const std::string& volume) {
    if (!path.empty()) select_files(files, path, volume);
    if (const std::string link = find_link_to_other_folder(files, path); !link.empty())
        std::fprintf(stderr, "peerd: warning: %s is fetched as a link, without the folder that it leads to; fetch the folder around both\n",
                     printable(link).c_str());
    return volumes::files_below(files, path);
}

/// The fetched files would be a blend of two versions with those.
void warn_of_local_leftovers(volumes::file_set files, const std::string& folder) {
    std::vector<std::string> folders{""}, found;
    volumes::complete_files(files, 0);
    for (const auto& [path, entry] : files) {
        if (entry.kind == entry_kind::folder) folders.push_back(path);
    }
    for (const std::string& each : folders) {
        std::error_code absent;
        for (const auto& local : std::filesystem::directory_iterator(path_below(folder, each), absent)) {
            if (!files.contains(path_below(each, local.path().filename()))) found.push_back(local.path().lexically_normal());
        }
    }
    if (found.empty()) return;
    std::fprintf(
        stderr,
        "peerd: warning: %zu local files or folders that this version lacks stay, such as %s; a new folder gets exactly the version\n",
        found.size(), printable(std::ranges::min(found)).c_str());
}

/// Returns true if it has replaced a file.
bool fetch_into(storage_client& client, const volumes::volume_store& volume, volumes::file_set files, const std::string& folder,
                bool overwrites) {
    const mode_t mask = umask(077);
    umask(mask);
    volumes::complete_files(files, std::time(nullptr) - 3, mask);
    bool replaces = false;
    for (const auto& [path, entry] : files) {
        const std::string file = folder == "." ? path : path_below(folder, path);
        const std::filesystem::file_status status = std::filesystem::symlink_status(file);
        if (!exists(status) || (entry.kind == entry_kind::folder && is_directory(status))) continue;
        if (entry.kind == entry_kind::folder) throw_failure(failure_code::conflict, printable(file) + " exists, and is not a folder");
        if (!is_regular_file(status) && !(is_symlink(status) && entry.kind == entry_kind::link))
            throw_failure(failure_code::conflict, printable(file) + " exists, and is not a regular file");
        if (!overwrites) throw_failure(failure_code::conflict, printable(file) + " exists", "add --force to replace it");
        replaces = true;
    }
    const std::vector<std::string> stale = find_stale_local_journals(client, volume, files, folder);
    if (!stale.empty() && !overwrites)
        throw_failure(failure_code::conflict, printable(stale[0]) + " exists, and would damage the fetched database",
                      "add --force to remove it");
    std::filesystem::create_directories(folder);
    volumes::transfer_progress progress(progress_printer("fetched"));
    client.self().run(volumes::download_files(&volume, &files, volumes::open_folder(folder).get(), {}, &progress));
    for (const std::string& each : stale) {
        std::filesystem::remove(each);
        std::fprintf(stderr, "peerd: %s is removed, because it belongs to the database that this replaces\n", printable(each).c_str());
    }
    return replaces;
}

/// Returns what the volume has below that path, and the upload lacks.
std::vector<std::string> find_leftovers(const volumes::file_set& files, const std::string& path, const volumes::local_changes& changes) {
    std::vector<std::string> found;
    const std::string prefix = path.empty() ? "" : path + "/";
    for (auto each = files.lower_bound(prefix); each != files.end() && each->first.starts_with(prefix); ++each) {
        if (!changes.contains(each->first)) found.push_back(each->first);
    }
    return found;
}

/// A journal of the file that an upload replaces would damage the new one. `given`: all paths of the upload, also unchanged ones.
void remove_stale_journals(const volumes::volume_store& volume, volumes::volume_upload& upload, const std::set<std::string>& given) {
    for (const std::string& each : volumes::find_stale_journals(volume.files(), upload.staged())) {
        if (given.contains(each)) continue;
        upload.add_removal(each);
        std::fprintf(stderr, "peerd: warning: %s is removed, because it belongs to the file that this replaces; version %s has both\n",
                     printable(each).c_str(), std::to_string(volume.version()).c_str());
    }
}

/// `leftovers`: of a folder.
void warn_of_leftovers(const volumes::volume_store& volume, const volumes::file_changes& staged, std::vector<std::string> leftovers) {
    const std::string& by = volume.latest().note.by;
    const auto is_file = [&volume](const std::string& path) {
        const volumes::file_entry* const entry = volumes::find_file(volume.files(), path);
        return entry != nullptr && entry->kind != entry_kind::folder;
    };
    const auto replaces = [&](const auto& each) {
        return each.second && is_file(each.first) && !each.second->has_contents_of(volumes::find_file(volume.files(), each.first));
    };
    std::erase_if(leftovers, [&](const std::string& each) { return !is_file(each) || staged.contains(each); });
    const bool has_programs = by.starts_with("job ") || by.starts_with("app ") || !volume.latest().writers.empty();
    if (leftovers.empty() || !has_programs || std::ranges::none_of(staged, replaces)) return;
    std::fprintf(
        stderr,
        "peerd: warning: this replaces files in a folder that a program writes, and leaves %zu others, such as %s; --mirror removes them\n",
        leftovers.size(), printable(leftovers[0]).c_str());
}

}  // namespace

file_count put_files(storage_client& client, const storage_options& options) {
    if (!std::filesystem::exists(options.local)) throw_misuse("there is no file or folder " + printable(options.local));
    const std::string source = std::filesystem::canonical(options.local);
    std::string path = path_in_volume(options.item);
    const bool is_folder = std::filesystem::is_directory(source);
    if (options.mirrors && !is_folder) throw_misuse("--mirror needs a folder, and " + printable(options.local) + " is a file");
    volumes::local_changes changes = is_folder ? collect_folder(source, path) : volumes::local_changes();
    const volumes::local_change single = change_for(source);
    named_volume found = find_named_volume(client, options, true);
    if (found.version)
        throw_failure(failure_code::bad_argument, "a version cannot be changed", "write " + printable(found.name) + " to add a new one");
    if (!found.exists()) create_volume(client, options, found);
    volumes::volume_store& volume = found.store.value();
    if (!is_folder && (path.empty() || options.item.ends_with('/') || is_folder_in(volume.files(), path)))
        path = path_in_volume(path_below(path, std::filesystem::path(options.local).filename()));
    if (!is_folder) changes[path] = single;
    for (const std::string& suffix : find_local_journals(source)) changes[path_in_volume(path + suffix)] = change_for(source + suffix);
    volume_turn turn(client, found);
    const auto list_paths = [&] {
        std::vector<std::string> paths = options.mirrors ? find_leftovers(volume.files(), path, changes) : std::vector<std::string>();
        for (const auto& each : changes) paths.push_back(each.first);
        return paths;
    };
    if (found.exists()) turn.take_for_paths(list_paths);
    std::size_t count = 0;
    std::set<std::string> given;
    for (const auto& [name, change] : changes) {
        if (!options.mirrors || name == path) check_nothing_in_the_way(volume.files(), name, change.entry.value().kind);
        given.insert(given.end(), name);
        count += change.entry.value().kind != entry_kind::folder ? 1U : 0U;
    }
    // Some programs refuse a folder that others may enter.
    const bool is_first = volume.version() == 0;
    const std::vector<std::string> leftovers = is_folder ? find_leftovers(volume.files(), path, changes) : std::vector<std::string>();
    if (is_first && is_folder && path.empty() && (single.entry.value().mode & 055) != 055) changes[""] = single;
    const volumes::file_set seen = volume.files();
    volumes::transfer_progress progress(progress_printer("stored"));
    const auto stored = [&volume](const std::string& name) { return volumes::find_file(volume.files(), name); };
    volumes::volume_upload upload(volume, std::move(changes), stored, progress);
    client.self().run(upload.stage());
    if (options.mirrors) {
        for (const std::string& each : leftovers) upload.add_removal(each);
        if (!leftovers.empty())
            std::fprintf(stderr, "peerd: --mirror removes %zu files or folders, such as %s; version %s has them\n", leftovers.size(),
                         printable(leftovers[0]).c_str(), std::to_string(volume.version()).c_str());
    } else {
        remove_stale_journals(volume, upload, given);
        warn_of_leftovers(volume, upload.staged(), leftovers);
    }
    std::vector<std::string> replaced;
    const volumes::writer_base base{[&seen](const std::string& name) { return volumes::find_file(seen, name); },
                                    [](const std::string&) { return true; }};
    const std::function<void()> inspect = [&] { replaced = volumes::find_replaced_files(volume.files(), upload.staged(), base); };
    client.self().run(upload.publish(&inspect));
    if (!replaced.empty())
        std::fprintf(stderr, "peerd: warning: %s replaces what another has committed during this upload, which remains in %s@%s\n",
                     printable(replaced[0]).c_str(), printable(found.name).c_str(), std::to_string(volume.version() - 1).c_str());
    const volumes::file_changes none;
    if (volume.version() == 0) client.self().run(volume.commit(&none, true));
    if (is_first) client.self().run(volume.storage().remove(volumes::uploading_key));
    warn_of_unseen_commit(client, found, upload.staged());
    return {found.name, volume.version(), count};
}

file_count get_files(storage_client& client, const storage_options& options, std::FILE* stream) {
    const named_volume found = find_named_volume(client, options);
    const volumes::volume_store& volume = found.store.value();
    const volumes::file_set files = client.self().run(volume.files_at(found.version.value_or(volume.version())));
    if (!found.version) warn_of_old_commits(client.looking(), volume);
    const std::string given = path_in_volume(options.item);
    std::string path = volumes::resolve_links(files, given).value_or(given);
    if (!path.empty() && !files.contains(path) && !volumes::has_files_below(files, path)) path = given;
    const volumes::file_entry* const entry = volumes::find_file(files, path);
    const bool is_single = entry != nullptr && entry->kind != entry_kind::folder;
    const volumes::file_set contents = is_single ? volumes::file_set() : contents_of_folder(files, path, options.name);
    std::vector<std::string> journals = find_journals(client, volume, files, path);
    std::erase_if(journals, [&files](const std::string& each) { return each.ends_with("-shm") || files.at(each).size() == 0U; });
    file_count fetched{found.name, volume.version(), is_single ? 1 + journals.size() : count_files(contents), found.version.has_value()};
    if (stream != nullptr) {
        if (!journals.empty())
            std::fprintf(stderr,
                         "peerd: warning: this leaves out %s, which may have the database's latest transactions; fetch it to a file\n",
                         printable(journals[0]).c_str());
        print_volume_file(client, volume, path, entry, stream);
        return fetched;
    }
    const std::string name = given.empty() ? found.name : given.substr(given.rfind('/') + 1);
    std::filesystem::path target = options.local.empty() ? name : options.local;
    if (is_single && (!target.has_filename() || std::filesystem::is_directory(options.local))) target /= name;
    const bool is_new = !exists(target) && target.has_filename();
    if (!is_single && fetch_into(client, volume, contents, target, options.overwrites)) warn_of_local_leftovers(contents, target);
    if (const auto mode = volume.latest().top_mode(); mode && path.empty() && is_new) chmod(target.c_str(), *mode | S_IRWXU);
    if (!is_single && (entry == nullptr || !is_new)) return fetched;
    volumes::file_set own{{target.filename(), *entry}};
    for (const std::string& each : journals) own[target.filename().string() + each.substr(path.size())] = files.at(each);
    fetch_into(client, volume, std::move(own), target.has_parent_path() ? target.parent_path() : ".", options.overwrites);
    return fetched;
}

}  // namespace peerd::client
