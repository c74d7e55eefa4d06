#include <peerd/volumes/folder_tracker.hpp>

#include <peerd/common/disk_space.hpp>

#include <covey/util/assert.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <csignal>
#include <ctime>
#include <filesystem>

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

namespace peerd {

namespace {

using volumes::entry_kind;

/// Of a file that is as its overlay's layer has it.
constexpr volumes::file_stamp stamp_of_layer{-1, -1, -1, -1};
/// It matches no file.
constexpr volumes::file_stamp unknown_stamp{-2, -2, -2, -2};
constexpr std::int64_t ns_per_second = 1'000'000'000;

std::int64_t time_of_files_ns() {
    timespec now{};
    clock_gettime(CLOCK_REALTIME_COARSE, &now);
    return now.tv_sec * ns_per_second + now.tv_nsec;
}

/// Returns true if a write at that time might leave the stamp as it is. See wait_for_next_tick.
bool is_young_stamp(const volumes::file_stamp& stamp, std::int64_t now_ns) {
    return now_ns - stamp[2] <= (stamp[2] % ns_per_second == 0 ? 2 * ns_per_second : 0);
}

enum class write_access : std::uint8_t { none, open, unknown };

/// The kernel grants a read lease only while nobody has the file open for writing.
write_access write_access_to(int file) {
    fcntl(file, F_SETSIG, SIGURG);  // a writer that comes meanwhile raises this, which unlike SIGIO is ignored
    if (fcntl(file, F_SETLEASE, F_RDLCK) != 0) return errno == EAGAIN ? write_access::open : write_access::unknown;
    fcntl(file, F_SETLEASE, F_UNLCK);
    return write_access::none;
}

/// Returns no descriptor if it has vanished or been replaced.
covey::util::descriptor open_listed(int root, const std::string& path) {
    covey::util::descriptor file = volumes::open_below(root, path, O_RDONLY | O_NONBLOCK);
    if (!file && errno != ENOENT && errno != ENOTDIR && errno != ELOOP && errno != ENXIO) volumes::throw_file_error("read", path);
    return file;
}

/// Returns true if the path or a folder around it satisfies the condition.
bool holds_for_any_level(const std::string& path, const std::function<bool(const std::string&)>& holds) {
    for (std::size_t end = path.find('/'); end != std::string::npos; end = path.find('/', end + 1)) {
        if (holds(path.substr(0, end))) return true;
    }
    return holds(path);
}

/// Such a folder of an overlay shows files that the layer has elsewhere.
bool is_renamed_folder(const std::string& path) { return lgetxattr(path.c_str(), "trusted.overlay.redirect", nullptr, 0) >= 0; }

std::map<std::string, std::string> notes_on(const volumes::folder_listing& listed) {
    std::map<std::string, std::string> notes;
    for (const auto& [path, why] : listed.left_out) notes[path] = "is not committed: " + why;
    for (const std::string& each : listed.simplified) notes[each] = "is kept without its setuid, setgid or sticky bit";
    return notes;
}

volumes::local_file describe_open_folder(int folder) {
    struct stat status{};
    if (fstat(folder, &status) != 0) volumes::throw_file_error("examine", "the volume's folder");
    return volumes::describe_file(status);
}

void copy_with_attributes(int root, const std::string& path, const std::string& to) {
    const covey::util::descriptor file = open_listed(root, path);
    struct stat status{};
    if (!file || fstat(file.get(), &status) != 0) volumes::throw_file_error("read", path);
    update_copy(file.get(), status, open_copy(to), path, {});
    const std::array times{status.st_atim, status.st_mtim};
    utimensat(AT_FDCWD, to.c_str(), times.data(), 0);
    chmod(to.c_str(), (status.st_mode & 0777) | S_IRUSR);
}

/// Returns true if it has given the owner a missing permission to read.
bool allow_reading(int root, const std::string& path) {
    const covey::util::descriptor file = volumes::open_below(root, path, O_PATH);
    struct stat status{};
    if (!file || fstat(file.get(), &status) != 0) return false;
    const mode_t needed = S_ISDIR(status.st_mode) ? S_IRUSR | S_IXUSR : S_ISREG(status.st_mode) ? S_IRUSR : 0;
    return (status.st_mode & needed) != needed && chmod(volumes::path_of_descriptor(file.get()).c_str(), status.st_mode | needed) == 0;
}

bool link_below(int root, const std::string& path, const std::string& to) {
    const covey::util::descriptor parent = volumes::open_parent(root, path);
    return parent && linkat(parent.get(), volumes::name_in_parent(path), AT_FDCWD, to.c_str(), 0) == 0;
}

}  // namespace

struct folder_tracker::private_copy {
    explicit private_copy(std::string its_path) : path(std::move(its_path)) {}
    private_copy(const private_copy&) = delete;
    private_copy& operator=(const private_copy&) = delete;
    ~private_copy() { unlink(path.c_str()); }

    const std::string path;
    std::uint64_t revision = 0;
};

struct folder_tracker::pass {
    const look_options& how;
    sighting& seen;
    int root;
    covey::util::descriptor upper;
    std::int64_t began_ns = time_of_files_ns();
    std::set<std::int64_t> mapped{};

    void note_age(const volumes::file_stamp& stamp) const {
        if (is_young_stamp(stamp, began_ns) && (!seen.youngest || stamp[2] > (*seen.youngest)[2])) seen.youngest = stamp;
    }
};

folder_tracker::folder_tracker(place where, volumes::base_finder base_of) : m_place(std::move(where)), m_base_of(std::move(base_of)) {
    // On tmpfs, writes through a mapping need not change a time at all.
    struct statfs disk{};
    const int result = m_place.upper.empty() ? fstatfs(m_place.top, &disk) : statfs(m_place.upper.c_str(), &disk);
    m_trusts_times = result != 0 || disk.f_type != TMPFS_MAGIC;
    if (const covey::util::descriptor root = open_root()) m_known_top_mode = describe_open_folder(root.get()).entry.mode;
}

/// It also loads the layer, which takes too long for a job's start.
covey::util::descriptor folder_tracker::open_root() {
    if (const volumes::file_set* const layer = std::exchange(m_layer, nullptr)) {
        for (const auto& each : *layer) m_known.emplace_hint(m_known.end(), each.first, stamp_of_layer);
    }
    return volumes::open_below(m_place.top, m_place.path, O_PATH | O_DIRECTORY);
}

covey::util::descriptor folder_tracker::open_upper() const {
    if (m_place.upper.empty()) return covey::util::descriptor();
    return volumes::open_below(volumes::open_folder(m_place.upper).get(), m_place.path, O_PATH | O_DIRECTORY);
}

void folder_tracker::begin_with_copy() {
    volumes::accept_listing(list(open_root().get()), m_known);
    for (const auto& each : m_known) volumes::wait_for_next_tick(each.second);
}

/// In an overlay, it looks only at what has been written.
volumes::folder_listing folder_tracker::list(int root) const {
    const auto is_renamed = [this](const std::string& path) { return is_renamed_folder(m_place.upper + "/" + path); };
    if (m_place.upper.empty() || holds_for_any_level(m_place.path, is_renamed)) return volumes::list_folder(root, m_place.wants);
    const covey::util::descriptor upper = open_upper();
    if (!upper) return volumes::list_folder(root);
    const volumes::folder_listing written = volumes::list_folder(upper.get());
    std::set<std::string> renamed;
    for (const auto& [path, file] : written.files) {
        if (file.entry.kind == entry_kind::folder && is_renamed(m_place.path + "/" + path)) renamed.insert(path);
    }
    const std::function<bool(const std::string&)> is_listed = [&renamed](const std::string& path) { return renamed.contains(path); };
    return volumes::list_folder(root, [&](const std::string& path) {
        const auto known = m_known.find(path);
        return known == m_known.end() || known->second != stamp_of_layer || !written.lacks(path) ||
               (!renamed.empty() && holds_for_any_level(path, is_listed));
    });
}

/// It gives the owner the permissions that reading needs.
volumes::folder_listing folder_tracker::list_all(int root) const {
    volumes::folder_listing listed;
    const auto allow = [root](const std::string& path) { return allow_reading(root, path); };
    do {
        listed = list(root);
    } while (std::ranges::count_if(listed.left_out, [&](const auto& each) { return holds_for_any_level(each.first, allow); }) != 0);
    return listed;
}

void folder_tracker::look(const look_options& how, sighting& seen) {
    const covey::util::descriptor root = open_root();
    if (!root) return drop_copies();
    pass now{how, seen, root.get(), open_upper()};
    const volumes::local_file top = describe_open_folder(root.get());
    const volumes::folder_listing listed = how.is_last ? list_all(root.get()) : list(root.get());
    // A mapping that begins after this changes the listed stamp with its first write.
    if (how.find_mapped && !listed.files.empty()) now.mapped = how.find_mapped();
    now.note_age(top.stamp);
    seen.has_moved = seen.has_moved || !m_top || m_top->stamp != top.stamp;
    seen.is_whole = seen.is_whole && listed.is_whole;
    m_top = top;
    try {
        for (const auto& [path, file] : listed.files) take(path, file, now);
    } catch (const no_room&) {
        drop_copies();
        throw;
    }
    forget_missing(listed, seen);
    m_notes = notes_on(listed);
}

void folder_tracker::take(const std::string& path, const volumes::local_file& listed, pass& now) {
    const bool is_file = listed.entry.kind == entry_kind::file;
    const auto earlier = m_taken.find(path);
    const bool is_new = earlier == m_taken.end();
    const auto known = m_known.find(path);
    const bool has_same_stamp = is_new ? known != m_known.end() && known->second == listed.stamp
                                       : earlier->second.is_settled && earlier->second.seen.stamp == listed.stamp;
    if (has_same_stamp && (!is_file || (m_trusts_times && !now.mapped.contains(listed.stamp[3])))) return;
    if (is_file && now.how.skips_unfinished && is_unfinished(path, now)) return static_cast<void>(m_taken.erase(path));
    now.note_age(listed.stamp);
    taken_entry next{listed, nullptr, 0, !is_young_stamp(listed.stamp, now.began_ns)};
    if (is_file && !copy_file(path, next, now)) {
        now.seen.is_whole = false;
        return;
    }
    if (is_new) {
        next.is_changed = !is_as_committed(path, next);
        now.seen.has_moved = true;
    } else {
        const taken_entry& before = earlier->second;
        const bool differs = before.copy != next.copy || before.revision != next.revision || before.seen.entry != next.seen.entry;
        next.is_changed = before.is_changed || differs;
        now.seen.has_moved = now.seen.has_moved || differs || before.seen.stamp != next.seen.stamp;
    }
    m_taken.insert_or_assign(path, std::move(next));
}

bool folder_tracker::is_unfinished(const std::string& path, const pass& now) const {
    if (m_known.contains(path) || m_base_of(path) != nullptr) return false;
    const covey::util::descriptor file = open_listed(now.upper ? now.upper.get() : now.root, path);
    return file && write_access_to(file.get()) == write_access::open;
}

/// Returns false if it has vanished.
bool folder_tracker::copy_file(const std::string& path, taken_entry& next, pass& now) {
    constexpr std::int64_t longest_write_ns = 10 * ns_per_second;  // where the kernel does not tell who has a file open
    if (now.how.check) now.how.check();
    const covey::util::descriptor file = open_listed(now.root, path);
    struct stat status{}, real{};
    if (!file || fstat(file.get(), &status) != 0 || !S_ISREG(status.st_mode)) return false;
    const volumes::file_stamp listed = std::exchange(next.seen, volumes::describe_file(status)).stamp;
    next.is_settled = next.is_settled && m_trusts_times && now.how.find_mapped && next.seen.stamp == listed;
    if (now.how.find_mapped) {
        // A mapping holds the file behind an overlay open, and not the one in front.
        const covey::util::descriptor behind = now.upper ? open_listed(now.upper.get(), path) : covey::util::descriptor();
        const bool is_mapped = now.mapped.contains(listed[3]) ||
                               (behind && fstat(behind.get(), &real) == 0 && now.mapped.contains(static_cast<std::int64_t>(real.st_ino)));
        const write_access access = is_mapped || !next.is_settled ? write_access::open : write_access_to((behind ? behind : file).get());
        next.is_settled = access == write_access::none || (access == write_access::unknown && now.began_ns - listed[2] > longest_write_ns);
        now.seen.has_mapped = now.seen.has_mapped || is_mapped;
    }
    std::weak_ptr<private_copy>& shared = m_copies[{status.st_dev, status.st_ino}];
    next.copy = shared.lock();
    if (!m_staging) m_staging.emplace(now.how.scratch);
    if (!next.copy) shared = next.copy = std::make_shared<private_copy>(m_staging->path() + "/" + std::to_string(++m_copies_made));
    ++next.copy->revision;  // an update that throws may have changed it
    if (!update_copy(file.get(), status, open_copy(next.copy->path), path, now.how.check)) --next.copy->revision;
    next.revision = next.copy->revision;
    return true;
}

bool folder_tracker::is_as_committed(const std::string& path, const taken_entry& taken) const {
    const volumes::file_entry& entry = taken.seen.entry;
    const volumes::file_entry* const base = m_base_of(path);
    return base != nullptr && base->kind == entry.kind && base->mode == entry.mode && base->modified == entry.modified &&
           base->target == entry.target && (!taken.copy || has_contents_of(taken.copy->path, taken.seen.size(), *base));
}

void folder_tracker::forget_missing(const volumes::folder_listing& listed, sighting& seen) {
    const std::size_t dropped = std::erase_if(m_taken, [&](const auto& each) {
        if (listed.files.contains(each.first)) return false;
        distrust(each.first);
        return true;
    });
    std::erase_if(m_copies, [](const auto& each) { return each.second.expired(); });
    std::set<std::string> gone;
    for (const auto& each : m_known) {
        if (listed.lacks(each.first)) gone.insert(gone.end(), each.first);
    }
    seen.has_moved = seen.has_moved || dropped != 0 || gone != m_gone;
    m_gone = std::move(gone);
}

void folder_tracker::distrust(const std::string& path) {
    if (const auto known = m_known.find(path); known != m_known.end()) known->second = unknown_stamp;
}

void folder_tracker::doubt(const std::string& path) {
    if (path.empty()) return m_known_top_mode.reset();
    m_known[path] = unknown_stamp;
    if (const auto taken = m_taken.find(path); taken != m_taken.end()) taken->second.is_changed = true;
}

void folder_tracker::drop_copies() {
    for (const auto& each : m_taken) distrust(each.first);
    m_taken.clear();
    m_gone.clear();
    m_top.reset();
}

bool folder_tracker::has_changes() const {
    return !m_gone.empty() || (m_top && m_top->entry.mode != m_known_top_mode) ||
           std::ranges::any_of(m_taken, [](const auto& each) { return each.second.is_changed; });
}

void folder_tracker::add_top(const volumes::local_file& top, changes& to) const {
    if (!m_place.wants && top.entry.mode != m_known_top_mode) to.local[""] = {top.entry};
}

folder_tracker::changes folder_tracker::copied_changes() const {
    changes found;
    found.notes = m_notes;
    for (const auto& [path, taken] : m_taken) {
        if (!taken.is_changed) continue;
        COVEY_ASSERT(!m_gone.contains(path));
        found.local[path] = {taken.seen.entry, taken.copy ? taken.copy->path : "", taken.seen.size(),
                             volumes::local_change::source_state::copied};
    }
    for (const std::string& each : m_gone) found.local[each] = {};
    if (m_top) add_top(*m_top, found);
    return found;
}

void folder_tracker::accept() {
    for (const std::string& each : std::exchange(m_gone, {})) m_known.erase(each);
    for (auto& [path, taken] : m_taken) {
        m_known.insert_or_assign(path, taken.seen.stamp);
        taken.is_changed = false;
    }
    std::erase_if(m_taken, [](const auto& each) { return each.second.is_settled; });
    if (m_top) m_known_top_mode = m_top->entry.mode;
}

bool folder_tracker::is_written(const inode_finder& find_mapped) {
    return !open_root() || has_changes() || !written_paths(find_mapped, true).empty();
}

std::string folder_tracker::find_touched_path() {
    const covey::util::descriptor root = open_root();
    if (!root) return ".";
    const volumes::local_changes found = volumes::find_changes(list(root.get()), m_known, "");
    return found.empty() ? "" : found.rbegin()->first;
}

void folder_tracker::adopt(const std::string& path, std::optional<volumes::file_stamp> stamp) {
    m_taken.erase(path);
    m_gone.erase(path);
    m_known.erase(path);
    if (stamp) m_known.emplace(path, *stamp);
}

std::set<std::string> folder_tracker::written_paths(const inode_finder& find_mapped, bool counts_folders) {
    const covey::util::descriptor root = open_root();
    const volumes::folder_listing listed = list(root.get());
    const std::set<std::int64_t> mapped = find_mapped();
    const auto is_touched = [&](const auto& each) {
        const auto known = m_known.find(each.first);
        if (known == m_known.end() || known->second != each.second.stamp) return true;
        if (each.second.entry.kind != entry_kind::file) return false;
        const covey::util::descriptor file = open_listed(root.get(), each.first);
        return !file || mapped.contains(each.second.stamp[3]) || write_access_to(file.get()) == write_access::open;
    };
    std::set<std::string> found;
    for (const auto& each : listed.files) {
        if ((counts_folders || each.second.entry.kind != entry_kind::folder) && is_touched(each)) found.insert(each.first);
    }
    for (const auto& each : m_known) {
        if (listed.lacks(each.first)) found.insert(each.first);
    }
    return found;
}

folder_tracker::changes folder_tracker::final_changes() {
    changes found;
    found.folder = open_root();
    if (!found.folder && errno != ENOENT && errno != ENOTDIR && errno != EACCES) volumes::throw_file_error("open", m_place.path);
    drop_copies();
    if (!found.folder) {
        found.notes["."] = "was removed or replaced, so the volume stays as it was last committed";
        return found;
    }
    for (auto& [path, stamp] : m_known) stamp = m_trusts_times || stamp == stamp_of_layer ? stamp : unknown_stamp;
    const volumes::folder_listing listed = list_all(found.folder.get());
    if (!listed.is_whole) throw covey::storage::storage_error("its folder is still being written");
    found.local = volumes::find_changes(listed, m_known, volumes::path_of_descriptor(found.folder.get()));
    found.notes = notes_on(listed);
    for (const auto& [path, why] : listed.left_out) {
        if (!why.ends_with("device")) found.loss = covey::util::printable(path, 200) + " is not committed: " + why;
    }
    add_top(describe_open_folder(found.folder.get()), found);
    return found;
}

void folder_tracker::keep_in(const std::string& target, const std::string& layer) {
    const covey::util::descriptor root = open_root();
    if (!root) volumes::throw_file_error("open", m_place.path);
    const covey::util::descriptor upper = open_upper();
    const covey::util::descriptor lower = upper && !layer.empty() ? volumes::open_folder(layer) : covey::util::descriptor();
    const volumes::folder_listing touched = list(root.get());
    for (const auto& [path, file] : volumes::list_folder(root.get(), m_place.wants).files) {
        const std::string to = (target + '/').append(path);
        if (file.entry.kind == entry_kind::folder) {
            std::filesystem::create_directory(to);
            chmod(to.c_str(), file.entry.mode | S_IRWXU);
        } else if (file.entry.kind == entry_kind::link) {
            std::filesystem::create_symlink(file.entry.target, to);
        } else if (!link_below(!upper ? root.get() : touched.files.contains(path) ? upper.get() : lower.get(), path, to)) {
            copy_with_attributes(root.get(), path, to);
        }
    }
}

}  // namespace peerd
