// The part of mounted_volume that changes the files of a folder while programs use it.
#include <peerd/volumes/mounted_volume.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/hosting/job_freezer.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/util/hex.hpp>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <ctime>
#include <list>

namespace peerd {

namespace {

/// Others change the times of folders, and the first format has none.
bool is_up_to_date(const volumes::file_entry* known, const volumes::file_entry& wanted) {
    if (known == nullptr || known->kind != wanted.kind) return false;
    if (wanted.kind == volumes::entry_kind::folder) return known->mode == wanted.mode;
    return wanted.modified ? known->is_same_as(wanted) : known->has_contents_of(&wanted);
}

struct folder_slot {
    folder_slot(int root, const std::string& path) : name(volumes::name_in_parent(path)), parent(volumes::open_parent(root, path)) {}

    std::optional<volumes::local_file> find() const {
        struct stat status{};
        if (fstatat(parent.get(), name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0) return std::nullopt;
        return volumes::describe_file(status);
    }

    std::string name;
    covey::util::descriptor parent;
};

std::array<timespec, 2> times_of_entry(const volumes::file_entry& entry) {
    const volumes::file_time time = entry.modified.value_or(volumes::file_time());
    return {{{0, UTIME_OMIT}, {time.seconds, time.nanoseconds}}};
}

}  // namespace

/// Changes the files of a folder that a running program uses. Its functions block, follow no link, and throw std::runtime_error.
class folder_update {
public:
    /// `changes` must have the folders around each of its paths. `owner`: of the new files; 0 for this process's user.
    folder_update(covey::util::descriptor folder, volumes::file_changes changes, std::uint32_t owner, bool is_write_protected)
        : m_folder(std::move(folder)), m_changes(std::move(changes)), m_owner(owner), m_is_write_protected(is_write_protected) {
        if (m_is_write_protected) fchmod(m_folder.get(), 0700);
    }

    folder_update(const folder_update&) = delete;
    folder_update& operator=(const folder_update&) = delete;
    ~folder_update() {
        for (const auto& each : m_prepared) unlinkat(m_folder.get(), each.second.c_str(), 0);
        if (m_is_write_protected) fchmod(m_folder.get(), 0500);
    }

    const volumes::file_changes& changes() const noexcept { return m_changes; }
    /// Copies the new files from that folder, under temporary names.
    void prepare(const std::string& source) {
        const std::string prefix = ".covey-" + covey::util::to_hex(random_id()) + "-";
        for (const auto& [path, entry] : m_changes) {
            if (!entry || entry->kind == volumes::entry_kind::folder) continue;
            const std::string& name = m_prepared.emplace(path, prefix + std::to_string(m_prepared.size())).first->second;
            if (entry->kind == volumes::entry_kind::link) {
                if (symlinkat(entry->target.c_str(), m_folder.get(), name.c_str()) != 0) volumes::throw_file_error("create", path);
                utimensat(m_folder.get(), name.c_str(), times_of_entry(*entry).data(), AT_SYMLINK_NOFOLLOW);
                continue;
            }
            const covey::util::descriptor from = volumes::open_below(volumes::open_folder(source).get(), path, O_RDONLY);
            const covey::util::descriptor to = volumes::open_below(m_folder.get(), name, O_RDWR | O_CREAT | O_EXCL);
            struct stat status{};
            if (!from || !to || fstat(from.get(), &status) != 0) volumes::throw_file_error("copy", path);
            update_copy(from.get(), status, to, path, {});
            set_attributes(to.get(), path, *entry);
        }
    }

    /// Gives them their names, which is quick. It calls `on_done` for each path, with its stamp unless it is removed.
    void apply(const std::function<void(const std::string&, std::optional<volumes::file_stamp>)>& on_done) {
        const auto open_inner = [this](const std::string& path) {
            return volumes::open_below(m_folder.get(), path, O_RDONLY | O_DIRECTORY);
        };
        const auto report = [&](const std::string& path) { on_done(path, folder_slot(m_folder.get(), path).find().value().stamp); };
        for (const auto& each : m_changes) {
            struct stat status{};
            if (const covey::util::descriptor inner = open_inner(each.first); inner && fstat(inner.get(), &status) == 0)
                fchmod(inner.get(), status.st_mode | S_IRWXU);
        }
        for (auto each = m_changes.rbegin(); each != m_changes.rend(); ++each) {
            const auto& [path, entry] = *each;
            const folder_slot slot(m_folder.get(), path);
            const std::optional<volumes::local_file> found = slot.find();
            if (entry && (!found || found->entry.kind == entry->kind)) continue;
            // A folder stays if the program has new files in it.
            const int how = found && found->entry.kind == volumes::entry_kind::folder ? AT_REMOVEDIR : 0;
            if (found && unlinkat(slot.parent.get(), slot.name.c_str(), how) != 0 && (entry || errno != ENOTEMPTY))
                volumes::throw_file_error("remove", path);
            on_done(path, std::nullopt);
        }
        for (const auto& [path, entry] : m_changes) {
            if (!entry) continue;
            const folder_slot slot(m_folder.get(), path);
            if (entry->kind == volumes::entry_kind::folder) {
                if (mkdirat(slot.parent.get(), slot.name.c_str(), S_IRWXU) != 0 && errno != EEXIST)
                    volumes::throw_file_error("create", path);
                continue;
            }
            if (renameat(m_folder.get(), m_prepared.at(path).c_str(), slot.parent.get(), slot.name.c_str()) != 0)
                volumes::throw_file_error("replace", path);
            m_prepared.erase(path);
            report(path);
        }
        for (auto each = m_changes.rbegin(); each != m_changes.rend(); ++each) {
            const auto& [path, entry] = *each;
            if (!entry || entry->kind != volumes::entry_kind::folder) continue;
            set_attributes(open_inner(path).get(), path, *entry);
            report(path);
        }
    }

private:
    void set_attributes(int file, const std::string& path, const volumes::file_entry& entry) const {
        if ((m_owner != 0 && fchown(file, m_owner, m_owner) != 0) ||
            fchmod(file, entry.mode & (m_is_write_protected ? ~0222U : ~0U)) != 0 || futimens(file, times_of_entry(entry).data()) != 0)
            volumes::throw_file_error("set the time and mode of", path);
    }

    const covey::util::descriptor m_folder;
    const volumes::file_changes m_changes;
    const std::uint32_t m_owner;
    const bool m_is_write_protected;
    std::map<std::string, std::string> m_prepared;  // the temporary name for each path
};

/// Returns the files as they were last fetched or committed, by their paths in the folder.
volumes::file_set mounted_volume::base_files() const {
    volumes::file_set files = m_tree ? m_tree->files : volumes::file_set();
    for (const auto& [path, entry] : m_committed) {
        if (const std::string local = local_path_of(path); !local.empty()) volumes::apply_change(files, local, entry);
    }
    return files;
}

/// Returns null if no file differs from `next`. It clears `is_whole` if it skips one.
covey::task<std::unique_ptr<folder_update>> mounted_volume::prepare_update(volumes::file_set next, const update_options* how,
                                                                           bool* is_whole) {
    volumes::file_changes changes;
    volumes::file_set wanted;
    std::optional<scratch_directory> arrived;
    covey::util::descriptor source;
    const std::function<void()> compare = [&] {
        const volumes::file_set base = base_files();
        std::set<std::string> paths, written;
        for (const auto& [path, entry] : next) {
            if (!is_up_to_date(volumes::find_file(base, path), entry)) paths.insert(path);
        }
        volumes::complete_files(next, std::time(nullptr) - 3);
        for (const auto& each : base) {
            if (!next.contains(each.first)) paths.insert(each.first);
        }
        if (how->skips_written && m_tracker && !paths.empty())
            written = m_tracker->written_paths([how] { return mapped_inodes(how->roots()); }, false);
        if (std::erase_if(paths, [&written](const std::string& each) { return written.contains(each); }) != 0) *is_whole = false;
        for (const std::string& path : paths) {
            for (std::size_t end = 0; end != std::string::npos;) {
                const std::string level = path.substr(0, end = path.find('/', end + 1));
                const volumes::file_entry* const entry = volumes::find_file(next, level);
                changes[level] = entry != nullptr ? std::optional(wanted[level] = *entry) : std::nullopt;
            }
        }
        if (changes.empty()) return;
        if (m_inlet.top < 0)
            throw_failure(failure_code::failed,
                          "this host allows no overlay, which the read-only volume " + m_how.name + " needs for that");
        source = volumes::open_folder(arrived.emplace(how->scratch).path());
    };
    co_await covey::blocking(compare);
    std::unique_ptr<folder_update> update;
    if (changes.empty()) co_return update;
    co_await volumes::download_files(&m_store, &wanted, source.get(), {nullptr, true}, &m_fetching);
    co_await covey::blocking([&] {
        covey::util::descriptor folder = volumes::open_below(m_inlet.top, m_inlet.path, O_RDONLY | O_DIRECTORY);
        struct stat status{};
        if (!folder || fstat(folder.get(), &status) != 0) volumes::throw_file_error("open", m_how.path);
        update = std::make_unique<folder_update>(std::move(folder), std::move(changes), status.st_uid != geteuid() ? status.st_uid : 0,
                                                 m_inlet.is_write_protected);
        update->prepare(arrived.value().path());
        arrived.reset();
    });
    co_return update;
}

void mounted_volume::check_update(const folder_update& update, const update_options& how) {
    if (!m_tracker) return;
    for (const std::string& path : m_tracker->written_paths([&how] { return mapped_inodes(how.roots()); }, false)) {
        if (update.changes().contains(path))
            throw_failure(failure_code::conflict,
                          "another has changed " + shown_path_of(stored_path_of(path)) + ", which the program is writing");
    }
}

void mounted_volume::apply_update(folder_update& update) {
    volumes::file_stamp youngest{};
    volumes::file_changes applied;
    update.apply([&](const std::string& path, std::optional<volumes::file_stamp> stamp) {
        m_committed[stored_path_of(path)] = applied[stored_path_of(path)] = stamp ? update.changes().at(path) : std::nullopt;
        if (m_tracker) m_tracker->adopt(path, stamp);
        youngest = stamp.value_or(youngest);
    });
    volumes::wait_for_next_tick(youngest);
    if (m_record) m_record->add_commit(applied, m_committed);
}

covey::task<void> mounted_volume::update_in_place(std::vector<mounted_volume*> all, const update_options* how) {
    struct pending {
        mounted_volume* volume;
        std::unique_ptr<folder_update> update;
        bool is_whole;
    };
    std::list<pending> updates;
    for (mounted_volume* const each : all) co_await each->m_store.refresh();
    for (mounted_volume* const each : all) {
        if (!each->lacks_commits()) continue;
        pending& next = updates.emplace_back(pending{each, nullptr, true});
        volumes::file_set files = volumes::files_below(each->m_store.files(), each->m_folder);
        next.update = co_await each->prepare_update(std::move(files), how, &next.is_whole);
    }
    const std::function<void()> apply = [&] {
        std::optional<job_freezer> paused;
        for (const pending& each : updates) {
            if (each.update && !paused) paused.emplace(how->roots, std::chrono::seconds(3));
            if (each.update) each.volume->check_update(*each.update, *how);
        }
        for (const pending& each : updates) {
            if (each.update) each.volume->apply_update(*each.update);
            if (!each.is_whole) continue;
            each.volume->m_fetched_version = each.volume->m_store.version();
            each.volume->m_own_versions = 0;
        }
        updates.clear();
    };
    if (!updates.empty()) co_await covey::blocking(apply);
}

covey::task<bool> mounted_volume::add_files(volumes::file_changes added, const update_options* how) {
    co_await m_store.refresh();
    volumes::file_set next;
    std::set<std::string> given;
    const std::function<bool()> select = [&] {
        next = base_files();
        for (const auto& [path, entry] : added) {
            if (!entry || is_fenced(path)) return false;
            const volumes::file_entry* const stored = volumes::find_file(m_store.files(), path);
            if (stored != nullptr && !stored->has_contents_of(&*entry)) return false;
            if (path == m_folder || !volumes::is_within(path, m_folder)) continue;
            next.try_emplace(*given.insert(local_path_of(path)).first, *entry);
        }
        std::erase_if(added, [this](const auto& each) { return m_store.files().contains(each.first); });
        const std::set<std::string> written = m_tracker.value().written_paths([how] { return mapped_inodes(how->roots()); }, false);
        return std::ranges::none_of(written, [&given](const std::string& each) { return given.contains(each); });
    };
    if (!co_await covey::blocking(select)) co_return false;
    bool is_whole = true;
    std::unique_ptr<folder_update> update = co_await prepare_update(std::move(next), how, &is_whole);
    volumes::file_changes placed;
    const std::function<void()> apply = [&] {
        const job_freezer paused(how->roots, std::chrono::seconds(3));
        check_update(*update, *how);
        apply_update(*update);
        for (const auto& [path, entry] : update->changes()) placed[stored_path_of(path)] = entry;
        update.reset();
    };
    if (update) co_await covey::blocking(apply);
    // Until they are published, the next commit must find them.
    for (const auto& each : placed) {
        if (added.contains(each.first)) m_committed[each.first] = std::nullopt;
    }
    doubt(placed);
    const std::function<void()> inspect = [&] {
        const volumes::base_finder nothing = [](const std::string&) { return nullptr; };
        if (!volumes::find_conflicts(m_store.files(), added, nothing).empty())
            throw_failure(failure_code::conflict, "another host has created the same files meanwhile",
                          "repeat the command to replace them");
    };
    const bool is_published = co_await m_store.commit(&added, false, &inspect);
    if (!is_published) throw_failure(failure_code::conflict, "the volume was pruned meanwhile", "repeat the command");
    for (const auto& [path, entry] : placed) {
        m_committed[path] = entry;
        m_doubted.erase(path);
    }
    m_own_versions += added.empty() ? 0U : 1U;
    co_return true;
}

}  // namespace peerd
