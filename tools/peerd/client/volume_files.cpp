// Stores, fetches and deletes the files of a volume, and keeps a database together with its journals.
#include <peerd/bundles/special_files.hpp>
#include <peerd/client/jobs.hpp>
#include <peerd/client/volumes.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/storage/volume_changes.hpp>

#include <covey/durable/detail/volume_rules.hpp>
#include <covey/durable/error.hpp>

#include <cstdio>
#include <ctime>
#include <filesystem>
#include <list>
#include <thread>

#include <sys/stat.h>

namespace peerd::client {

namespace {

/// Returns the journals that a database at this path could have.
std::vector<std::string> journal_paths_of(const std::string& path) {
    std::vector<std::string> all = volumes::companions_of(path);
    if (all[0] != path) return {};
    all.erase(all.begin());
    return all;
}

bool is_stored_database(storage_client& client, const volumes::volume_store& volume, const volumes::file_set& files,
                        const std::string& path) {
    const volumes::file_entry* const entry = volumes::find_file(files, path);
    if (entry == nullptr || entry->pieces.empty()) return false;
    const covey::storage::bytes chunk = client.self().run(volume.read_chunk(entry->pieces[0].chunk, path));
    return begins_database(covey::as_text(volumes::piece_in(chunk, entry->pieces[0])));
}

/// Returns the paths of the journals in `files`, if `path` is a database of SQLite or DuckDB.
std::vector<std::string> find_journals(storage_client& client, const volumes::volume_store& volume, const volumes::file_set& files,
                                       const std::string& path) {
    std::vector<std::string> found = journal_paths_of(path);
    std::erase_if(found,
                  [&files](const std::string& each) { return !files.contains(each) || files.at(each).kind != volumes::entry_kind::file; });
    if (!found.empty() && !is_stored_database(client, volume, files, path)) found.clear();
    return found;
}

/// Returns the journals that an upload would leave beside a file that it replaces.
std::vector<std::string> find_stale_journals(const volumes::file_set& latest, const volumes::file_changes& changes) {
    std::vector<std::string> stale;
    for (const auto& [path, entry] : changes) {
        const volumes::file_entry* const before = volumes::find_file(latest, path);
        if (before == nullptr || !entry || volumes::have_same_contents(before, &*entry)) continue;
        for (std::string& each : journal_paths_of(path)) {
            if (!changes.contains(each) && !volumes::have_same_contents(volumes::find_file(latest, each), nullptr))
                stale.push_back(std::move(each));
        }
    }
    return stale;
}

/// Returns the local journals that would stay beside the databases among `files`, if those were fetched into the folder.
std::vector<std::string> find_stale_local_journals(storage_client& client, const volumes::volume_store& volume,
                                                   const volumes::file_set& files, const std::string& folder) {
    std::vector<std::string> stale;
    if (!std::filesystem::is_directory(folder)) return stale;
    for (const auto& [path, entry] : files) {
        if (entry.kind != volumes::entry_kind::file) continue;
        std::vector<std::string> found = journal_paths_of(path);
        std::erase_if(found, [&](const std::string& each) {
            std::error_code absent;
            return files.contains(each) || !std::filesystem::is_regular_file(path_below(folder, each), absent);
        });
        if (found.empty() || !is_stored_database(client, volume, files, path)) continue;
        for (const std::string& each : found) stale.push_back(std::filesystem::path(path_below(folder, each)).lexically_normal());
    }
    return stale;
}

using volumes::entry_kind;

std::function<void(const std::string&)> progress_printer(const char* verb) {
    return [verb](const std::string& text) { tell_user(verb, " ", text); };
}

/// Follows a link.
volumes::local_change change_for(const std::string& source) {
    struct stat status{};
    if (stat(source.c_str(), &status) != 0) volumes::throw_file_error("read", source);
    if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode))
        throw_failure(failure_code::bad_argument, "cannot store " + printable(source) + ": it is not a file, a folder or a link");
    const volumes::local_file file = volumes::describe_file(status);
    return {file.entry, source, file.size()};
}

/// A link to a file outside the folder, as in a model cache, is stored as that file.
volumes::local_changes collect_folder(const std::string& source, const std::string& path, bool is_quiet) {
    const volumes::folder_listing listed = volumes::list_folder(volumes::open_folder(source).get());
    if (!listed.is_whole) throw_failure(failure_code::conflict, "cannot store " + printable(source) + ": it is being written");
    for (const auto& [name, why] : listed.left_out)
        throw_failure(failure_code::bad_argument, printable("cannot store " + path_below(source, name) + ": " + why));
    for (const std::string& name : is_quiet ? std::set<std::string>() : listed.simplified)
        warn_user(name, " loses its setuid, setgid or sticky bit");
    volumes::local_changes changes;
    if (!path.empty()) changes[path] = change_for(source);
    for (const auto& [name, file] : listed.files) {
        const std::string local = path_below(source, name), stored = path.empty() ? name : path_in_volume(path_below(path, name));
        std::error_code leads_nowhere;
        const bool leaves = file.entry.kind == entry_kind::link && volumes::leaves_its_tree(name, file.entry);
        if (leaves && std::filesystem::is_directory(local, leads_nowhere))
            throw_failure(failure_code::bad_argument, "cannot store " + printable(local) + ": it is a link to a folder elsewhere",
                          "store a copy made with `cp -rL`, or the folder around both, or remove the link");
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
    if (const std::string link = volumes::find_link_to_other_folder(files, path); !link.empty())
        throw_failure(failure_code::bad_argument, printable(link) + " is a link to a folder that would be missing",
                      "fetch the folder around both");
    return volumes::files_below(files, path);
}

/// Returns what the local folder has beside the files, by its paths there.
std::vector<std::string> find_local_leftovers(const volumes::file_set& files, const std::string& folder) {
    std::vector<std::string> folders{""}, found;
    for (const auto& [path, entry] : files) {
        if (entry.kind == entry_kind::folder) folders.push_back(path);
    }
    for (const std::string& each : folders) {
        std::error_code absent;
        for (const auto& local : std::filesystem::directory_iterator(path_below(folder, each), absent)) {
            if (std::string path = path_below(each, local.path().filename()); !files.contains(path)) found.push_back(std::move(path));
        }
    }
    return found;
}

/// `source`: the folder of the volume that has exactly those files, if they are all of one.
void fetch_into(storage_client& client, const volumes::volume_store& volume, volumes::file_set files, const std::string& folder,
                bool overwrites, const std::optional<std::string>& source = std::nullopt) {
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
    std::vector<std::string> leftovers = replaces && source ? find_local_leftovers(files, folder) : std::vector<std::string>();
    std::erase_if(leftovers, [&](const std::string& each) {
        const std::string local = std::filesystem::path(path_below(folder, each)).lexically_normal();
        if (std::ranges::count(stale, local) != 0) return true;
        if (volume.files().contains(path_below(source.value_or(""), each)))
            throw_failure(failure_code::conflict, printable(local) + " belongs to a later version, and would be mixed with this one",
                          "fetch into a new folder");
        return false;
    });
    if (!leftovers.empty())
        warn_user(leftovers.size(), " local files or folders stay, such as ", path_below(folder, std::ranges::min(leftovers)),
                  "; a new folder gets exactly the version");
    std::filesystem::create_directories(folder);
    volumes::transfer_progress progress(progress_printer("fetched"));
    client.self().run(volumes::download_files(&volume, &files, volumes::open_folder(folder).get(), {}, &progress));
    for (const std::string& each : stale) {
        std::filesystem::remove(each);
        tell_user(each, " is removed, because it belongs to the database that this replaces");
    }
}

/// While it exists, no job or app writes the folder. Apps start again when it is destroyed.
class held_folder {
public:
    /// Waits for the running jobs and for the apps to stop, and then refreshes the store. `what`: such as "a restore". Throws
    /// failure_code::conflict in a job that writes the folder itself.
    held_folder(storage_client& client, named_volume& volume, std::string folder, std::string what)
        : m_client(client), m_id(random_id()), m_wanted{volume.name, std::move(folder), std::move(what), {}, enclosing_job().value_or("")} {
        m_renewer = std::jthread([this](const std::stop_token& stop) {
            std::mutex unshared;
            std::unique_lock lock(unshared);
            std::condition_variable_any never;
            while (!never.wait_for(lock, stop, std::chrono::seconds(5), [&stop] { return stop.stop_requested(); })) {
                try {
                    ask(hold_action::renew);
                } catch (const std::exception&) {
                    // The next one may still be in time.
                }
            }
        });
        try {
            await_turn(volume);
        } catch (...) {
            release();
            throw;
        }
    }
    held_folder(const held_folder&) = delete;
    held_folder& operator=(const held_folder&) = delete;
    ~held_folder() { release(); }

    /// Throws if the daemons have given it up, as they do after this process was suspended.
    void confirm() {
        if (!ask(hold_action::look).hold.is_granted)
            throw_failure(failure_code::conflict, "this command was silent for too long, and others have gone on with the volume",
                          "repeat it");
    }

private:
    hold_answer ask(hold_action what) { return m_client.ask(hold_volume, m_id, m_wanted, what); }

    void await_turn(named_volume& volume) {
        using namespace std::chrono_literals;
        const std::chrono::milliseconds began = steady_ms();
        std::string told;
        hold_answer answer;
        while (!(answer = ask(hold_action::look)).hold.is_granted) {
            const std::string reason = printable(answer.hold.reason);
            if (answer.hold.is_refused) throw_failure(failure_code::conflict, "cannot change " + reason);
            if (std::exchange(told, reason) != reason && !reason.empty()) tell_user("waits for ", reason);
            std::this_thread::sleep_for(std::clamp<std::chrono::milliseconds>((steady_ms() - began) / 5, 2ms, 500ms));
        }
        m_client.self().run(volume.store.value().refresh());
        m_client.self().run(volume.store.value().add_fences(std::move(answer.fences)));
    }

    void release() noexcept try {
        m_renewer = {};
        ask(hold_action::release);
    } catch (const std::exception&) {
        // It expires.
    }

    storage_client& m_client;
    const std::uint64_t m_id;
    const volume_hold m_wanted;
    std::jthread m_renewer;
};

/// One `put`. It stores the contents first, so that it has a folder to itself only for a moment.
class file_upload {
public:
    file_upload(storage_client& client, const storage_options& options)
        : m_client(client), m_options(options), m_source(std::filesystem::canonical(options.local)), m_path(path_in_volume(options.item)) {
        if (options.mirrors && !m_is_folder) throw_misuse("--mirror needs a folder, and " + printable(options.local) + " is a file");
        m_local = collect(false);
        m_found = find_named_volume(client, options, true);
        if (m_found.version)
            throw_failure(failure_code::bad_argument, "a version cannot be changed",
                          "write " + printable(m_found.name) + " to add a new one");
        if (!m_found.exists()) create_volume(client, options, m_found);
        if (m_is_folder || !(m_path.empty() || options.item.ends_with('/') || is_folder_in(volume().files(), m_path))) return;
        m_path = path_in_volume(path_below(m_path, std::filesystem::path(options.local).filename()));
        m_local = collect(true);
    }

    file_count run() {
        constexpr int max_attempts = 20;
        const bool is_first = volume().version() == 0;
        check_obstacles();
        volumes::local_changes changes = m_local;
        // Some programs refuse a folder that others may enter.
        if (const volumes::local_change top = change_for(m_source);
            is_first && m_is_folder && m_path.empty() && (top.entry.value().mode & 055) != 055)
            changes[""] = top;
        volumes::transfer_progress progress(progress_printer("stored"));
        volumes::volume_upload upload(volume(), std::move(changes), [](const std::string&) { return nullptr; }, progress);
        for (int attempt = 1;; ++attempt) {
            m_client.self().run(upload.stage());
            require_unchanged();
            if (is_first ? publish(upload.staged()) : add(upload.staged()) || replace(upload.staged())) break;
            if (attempt == max_attempts)
                throw_failure(failure_code::conflict, "the volume is pruned more often than this upload takes", "repeat it later");
        }
        const volumes::file_changes none;
        if (volume().version() == 0) m_client.self().run(volume().commit(&none, true));
        if (is_first) m_client.self().run(volume().storage().remove(volumes::uploading_key));
        const auto is_counted = [](const auto& each) { return each.second.entry.value().kind != entry_kind::folder; };
        return {m_found.name, volume().version(), static_cast<std::size_t>(std::ranges::count_if(m_local, is_counted))};
    }

private:
    volumes::volume_store& volume() { return m_found.store.value(); }

    volumes::local_changes collect(bool is_quiet) const {
        if (m_is_folder) return collect_folder(m_source, m_path, is_quiet);
        volumes::local_changes changes{{m_path, change_for(m_source)}};
        for (const std::string& suffix : find_local_journals(m_source))
            changes[path_in_volume(m_path + suffix)] = change_for(m_source + suffix);
        return changes;
    }

    /// Each file was whole when it was read, but together they may never have existed.
    void require_unchanged() const {
        const auto is_same = [](const auto& one, const auto& other) {
            const bool is_folder = one.second.entry.value().kind == entry_kind::folder;
            return one.first == other.first &&
                   (is_folder || (one.second.size == other.second.size && one.second.entry == other.second.entry));
        };
        if (!std::ranges::equal(m_local, collect(true), is_same))
            throw_failure(failure_code::conflict, "cannot store " + printable(m_options.local) + ": it has changed while it was read",
                          "stop the program that writes it, or store a copy");
    }

    void check_obstacles() {
        for (const auto& [name, change] : m_local) {
            if (!m_options.mirrors || name == m_path) check_nothing_in_the_way(volume().files(), name, change.entry.value().kind);
        }
    }

    /// Returns false if a prune has come between.
    bool publish(volumes::file_changes changes, const std::function<void()>* inspect = nullptr) {
        std::erase_if(changes, [this](const auto& each) {
            const volumes::file_entry* const stored = volumes::find_file(volume().files(), each.first);
            return each.second && stored != nullptr && stored->is_same_as(*each.second);
        });
        return m_client.self().run(volume().commit(&changes, false, inspect));
    }

    bool replaces_files(const volumes::file_changes& staged) {
        return !volumes::find_conflicts(volume().files(), staged, [](const std::string&) { return nullptr; }).empty();
    }

    /// Returns false unless it only adds files, and has done so.
    bool add(const volumes::file_changes& staged) {
        if (m_options.mirrors || m_hold || replaces_files(staged)) return false;
        const covey::byte_buffer delta = volumes::manifest::encode_delta(staged, {}, {0, volume().writer().by, 0});
        const addition done = m_client.ask(add_to_volume, m_found.name, std::string(covey::as_text(delta.view())));
        if (done == addition::replaces) return false;
        const std::function<void()> inspect = [&] {
            if (replaces_files(staged)) throw covey::durable::fenced("another has created the same files");
        };
        try {
            if (done == addition::unattached && !publish(staged, &inspect)) return false;
        } catch (const covey::durable::fenced&) {
            return false;
        }
        m_client.ask(add_to_volume, m_found.name, std::string());
        m_client.self().run(volume().refresh());
        return true;
    }

    /// Returns false if a prune has come between.
    bool replace(volumes::file_changes changes) {
        if (!m_hold) m_hold.emplace(m_client, m_found, m_path, "an upload");
        check_obstacles();
        std::vector<std::string> removed;
        for (const auto& each : volume().files()) {
            if (m_options.mirrors && volumes::is_within(each.first, m_path) && !m_local.contains(each.first)) removed.push_back(each.first);
        }
        if (!m_options.mirrors) removed = find_stale_journals(volume().files(), changes);
        for (const std::string& each : removed) changes[each].reset();
        if (!removed.empty())
            tell_user(m_options.mirrors ? "--mirror removes" : "with the databases that this replaces, it removes", " ", removed.size(),
                      " files or folders, such as ", removed[0], "; version ", volume().version(), " has them");
        m_hold->confirm();
        return publish(std::move(changes));
    }

    storage_client& m_client;
    const storage_options& m_options;
    const std::string m_source;
    const bool m_is_folder = std::filesystem::is_directory(m_source);
    std::string m_path;
    volumes::local_changes m_local;
    named_volume m_found;
    std::optional<held_folder> m_hold;
};

}  // namespace

file_count put_files(storage_client& client, const storage_options& options) {
    if (!std::filesystem::exists(options.local)) throw_misuse("there is no file or folder " + printable(options.local));
    return file_upload(client, options).run();
}

file_count remove_path(storage_client& client, const storage_site& site, const storage_options& options) {
    named_volume found{options.name, std::nullopt, site, read_volume(client.looking(), site, options.name)};
    if (!found.exists()) throw_no_volume(options.name);
    volumes::volume_store& volume = found.store.value();
    const std::string path = path_in_volume(options.item);
    held_folder hold(client, found, path, "a removal of files");
    volumes::file_set chosen = select_files(volume.files(), path, options.name);
    for (const std::string& each : find_journals(client, volume, volume.files(), path)) chosen.insert(*volume.files().find(each));
    volumes::file_changes removals;
    for (const auto& each : chosen) removals[each.first] = std::nullopt;
    hold.confirm();
    client.self().run(volume.commit(&removals));
    return {options.name, volume.version(), count_files(chosen)};
}

file_count restore_files(storage_client& client, const storage_options& options) {
    named_volume found = find_named_volume(client, options);
    if (!found.version)
        throw_failure(failure_code::bad_argument, "no version is named",
                      "write " + printable(found.name) + "@VERSION, as `peerd volume history` lists them");
    volumes::volume_store& volume = found.store.value();
    client.self().run(volume.files_at(*found.version));
    const held_folder hold(client, found, {}, "a restore");
    const std::size_t count = client.self().run(volumes::restore_version(&volume, *found.version));
    return {found.name, volume.version(), count};
}

file_count get_files(storage_client& client, const storage_options& options, std::FILE* stream) {
    const named_volume found = find_named_volume(client, options);
    const volumes::volume_store& volume = found.store.value();
    const volumes::file_set files = client.self().run(volume.files_at(found.version.value_or(volume.version())));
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
            throw_failure(failure_code::conflict,
                          "this would leave out " + printable(journals[0]) + ", which has the database's latest transactions",
                          "fetch it to a file");
        print_volume_file(client, volume, path, entry, stream);
        return fetched;
    }
    const std::string name = given.empty() ? found.name : given.substr(given.rfind('/') + 1);
    std::filesystem::path target = options.local.empty() ? name : options.local;
    if (is_single && (!target.has_filename() || std::filesystem::is_directory(options.local))) target /= name;
    const bool is_new = !exists(target) && target.has_filename();
    if (!is_single) fetch_into(client, volume, contents, target, options.overwrites, path);
    if (const auto mode = volume.latest().top_mode; mode && path.empty() && is_new) chmod(target.c_str(), *mode | S_IRWXU);
    if (!is_single && (entry == nullptr || !is_new)) return fetched;
    volumes::file_set own{{target.filename(), *entry}};
    for (const std::string& each : journals) own[target.filename().string() + each.substr(path.size())] = files.at(each);
    fetch_into(client, volume, std::move(own), target.has_parent_path() ? target.parent_path() : ".", options.overwrites);
    return fetched;
}

}  // namespace peerd::client
