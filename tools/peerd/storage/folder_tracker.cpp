#include <peerd/storage/folder_tracker.hpp>

#include <algorithm>
#include <csignal>
#include <ctime>
#include <filesystem>

#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

namespace peerd {

namespace {

using source_state = volumes::local_change::source_state;

constexpr int max_snapshot_passes = 8;
constexpr std::size_t max_growing_files = 256;
/// Of a file that is as its overlay's layer has it.
constexpr volumes::file_stamp stamp_of_layer{-1, -1, -1, -1};

/// The kernel grants a read lease only while nobody has the file open for writing. Without leases, a file must have rested instead.
bool examine_if_closed(int file, struct stat& status) {
    fcntl(file, F_SETSIG, SIGURG);  // a writer that comes meanwhile raises this, which unlike SIGIO is ignored
    const bool is_leased = fcntl(file, F_SETLEASE, F_RDLCK) == 0;
    if (!is_leased && errno == EAGAIN) return false;
    const bool is_file = fstat(file, &status) == 0 && S_ISREG(status.st_mode);
    if (is_leased) fcntl(file, F_SETLEASE, F_UNLCK);
    return is_file && (is_leased || status.st_ctim.tv_sec + 10 < std::time(nullptr));
}

/// Returns false, and leaves no copy, if the file was written meanwhile.
bool copy_unchanged(int file, const volumes::local_file& before, const std::string& target) {
    const covey::util::descriptor copy(open(target.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!copy) volumes::throw_file_error("create", target);
    const auto size = static_cast<off_t>(before.size());
    off_t at = 0;
    for (ssize_t count = 1; count != 0 && at < size;) {
        count = sendfile(copy.get(), file, &at, static_cast<std::size_t>(size - at));
        if (count < 0) volumes::throw_file_error("write", target);
    }
    struct stat after{};
    const bool is_same = fstat(file, &after) == 0 && at == size && at == after.st_size &&
                         volumes::describe_file(after).entry.modified == before.entry.modified;
    if (!is_same) unlink(target.c_str());
    return is_same;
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

void add_notes(const volumes::folder_listing& listed, folder_tracker::changes& to) {
    for (const auto& [path, why] : listed.left_out) to.notes[path] = "is not committed: " + why;
    for (const std::string& each : listed.simplified) to.notes[each] = "is kept without its setuid, setgid or sticky bit";
}

}  // namespace

struct folder_tracker::capture {
    std::string staging;
    changes result{};
    std::set<std::string> open{};
    std::size_t copies = 0;
    std::int64_t until_ns = INT64_MAX;  // later changes are not taken
};

covey::util::descriptor folder_tracker::open_root() const { return volumes::open_below(m_place.top, m_place.path, O_PATH | O_DIRECTORY); }

void folder_tracker::begin_with_copy() {
    volumes::accept_listing(list(open_root().get()), m_known);
    for (const auto& each : m_known) volumes::wait_for_next_tick(each.second);
}

void folder_tracker::begin_with_layer(const volumes::file_set& layer) {
    for (const auto& each : layer) m_known.emplace_hint(m_known.end(), each.first, stamp_of_layer);
}

/// In an overlay, it looks only at what has been written.
volumes::folder_listing folder_tracker::list(int root) const {
    const auto is_renamed = [this](const std::string& path) { return is_renamed_folder(m_place.upper + "/" + path); };
    if (m_place.upper.empty() || holds_for_any_level(m_place.path, is_renamed)) return volumes::list_folder(root, m_place.wants);
    const covey::util::descriptor upper =
        volumes::open_below(volumes::open_folder(m_place.upper).get(), m_place.path, O_PATH | O_DIRECTORY);
    if (!upper) return volumes::list_folder(root);
    const volumes::folder_listing written = volumes::list_folder(upper.get());
    std::set<std::string> renamed;
    for (const auto& [path, file] : written.files) {
        if (file.entry.kind == volumes::entry_kind::folder && is_renamed(m_place.path + "/" + path)) renamed.insert(path);
    }
    const std::function<bool(const std::string&)> is_listed = [&renamed](const std::string& path) { return renamed.contains(path); };
    return volumes::list_folder(root, [&](const std::string& path) {
        const auto known = m_known.find(path);
        return known == m_known.end() || known->second != stamp_of_layer || !written.lacks(path) ||
               (!renamed.empty() && holds_for_any_level(path, is_listed));
    });
}

folder_tracker::changes folder_tracker::final_changes() const {
    changes found;
    covey::util::descriptor root = open_root();
    if (!root && errno != ENOENT && errno != ENOTDIR && errno != EACCES) volumes::throw_file_error("open", m_place.path);
    if (!root) {
        found.notes["."] = "was removed or replaced, so the volume stays as it was last committed";
        return found;
    }
    const volumes::folder_listing listed = list(root.get());
    if (!listed.is_whole) throw covey::storage::storage_error("its folder is still being written");
    found.local = volumes::find_changes(listed, m_known, volumes::path_of_descriptor(root.get()));
    found.files.push_back(std::move(root));
    add_notes(listed, found);
    return found;
}

/// Returns true if there was nothing to copy.
bool folder_tracker::capture_changed(int root, const volumes::folder_listing& listed, capture& taken) const {
    bool is_at_rest = true;
    taken.open.clear();
    for (const auto& [path, seen] : listed.files) {
        const volumes::file_stamps& latest = taken.result.stamps.contains(path) ? taken.result.stamps : m_known;
        if (const auto known = latest.find(path); known != latest.end() && known->second == seen.stamp) continue;
        volumes::local_file now = seen;
        std::string copy;
        if (seen.entry.kind == volumes::entry_kind::file) {
            const covey::util::descriptor file = open_listed(root, path);
            struct stat status{};
            if (file && !examine_if_closed(file.get(), status)) {
                taken.open.insert(path);
                continue;
            }
            is_at_rest = false;
            if (!file) continue;
            now = volumes::describe_file(status);
            volumes::wait_for_next_tick(now.stamp);
            copy = taken.staging + "/" + std::to_string(++taken.copies);
            if (now.stamp[2] > taken.until_ns || !copy_unchanged(file.get(), now, copy)) continue;
        } else {
            is_at_rest = is_at_rest && seen.entry.kind == volumes::entry_kind::folder;
            if (seen.entry.kind == volumes::entry_kind::link && seen.stamp[2] > taken.until_ns) continue;
        }
        const volumes::local_change older = std::exchange(taken.result.local[path], {now.entry, copy, now.size(), source_state::copied});
        if (!older.source.empty()) unlink(older.source.c_str());
        taken.result.stamps[path] = now.stamp;
    }
    return is_at_rest;
}

std::vector<std::string> folder_tracker::find_gone(const volumes::folder_listing& listed, const changes& taken) const {
    std::vector<std::string> gone;
    for (const volumes::file_stamps* const all : {&m_known, &taken.stamps}) {
        for (const auto& each : *all) {
            if (listed.lacks(each.first)) gone.push_back(each.first);
        }
    }
    return gone;
}

/// A database's log, such as data.db-wal, is worse than useless without the database's own changes.
void folder_tracker::capture_open(int root, capture& taken) {
    using verdict = open_file_watch::verdict;
    std::erase_if(m_open, [&taken](const auto& each) { return !taken.open.contains(each.first); });
    std::set<std::string> behind;
    for (const std::string& path : taken.open) {
        open_file_watch& watch = m_open[path];
        covey::util::descriptor file = open_listed(root, path);
        struct stat status{};
        if (!file || fstat(file.get(), &status) != 0 || !S_ISREG(status.st_mode) || taken.result.local.contains(path)) continue;
        const volumes::local_file now = volumes::describe_file(status);
        verdict found = watch.look(file.get(), now, m_base_of(path));
        if (found == verdict::appended &&
            (behind.contains(path.substr(0, path.find_last_of("-."))) || taken.result.files.size() >= max_growing_files))
            found = verdict::undecided;
        if (found == verdict::rewritten)
            taken.result.notes[path] = "is open and not only appended to, so it is committed when it is closed";
        if (found == verdict::rewritten || found == verdict::undecided) behind.insert(path);
        if (found != verdict::appended) continue;
        taken.result.local[path] = {now.entry, volumes::path_of_descriptor(file.get()), now.size(), source_state::growing};
        taken.result.stamps[path] = {0, 0, 0, now.stamp[3]};  // it is read again
        taken.result.files.push_back(std::move(file));
    }
}

void folder_tracker::note_removal(const std::string& path, changes& to) const {
    to.stamps.erase(path);
    to.local.erase(path);
    if (m_known.contains(path)) to.local[path] = {};
}

/// A file that this commit has under a new name must not stay under its old one, as a rotated log would while its successor is open.
void folder_tracker::forget_renamed(const volumes::folder_listing& listed, capture& taken) const {
    std::set<std::int64_t> inodes;
    std::set<std::pair<std::int64_t, std::uint32_t>> times;
    for (const auto& [path, change] : taken.result.local) {
        if (!change.entry || change.entry->kind != volumes::entry_kind::file || listed.lacks(path)) continue;
        inodes.insert(taken.result.stamps.at(path)[3]);
        times.emplace(change.entry->modified.value().seconds, change.entry->modified.value().nanoseconds);
    }
    for (const std::string& path : taken.open) {
        const auto known = m_known.find(path);
        if (known == m_known.end() || taken.result.local.contains(path)) continue;
        const volumes::file_entry* const base = known->second == stamp_of_layer ? m_base_of(path) : nullptr;
        const bool is_moved = base != nullptr ? times.contains({base->modified.value().seconds, base->modified.value().nanoseconds}) &&
                                                    listed.files.at(path).entry.modified != base->modified
                                              : inodes.contains(known->second[3]) && listed.files.at(path).stamp[3] != known->second[3];
        if (is_moved) note_removal(path, taken.result);
    }
}

folder_tracker::changes folder_tracker::snapshot(const std::string& staging) {
    const covey::util::descriptor root = open_root();
    if (!root) return {};
    capture taken{staging};
    volumes::folder_listing listed;
    std::vector<std::string> gone;
    // A listing can miss a file that is being renamed, so a removal needs two that agree.
    int quiet_passes = 0;
    for (int pass = 0; pass < max_snapshot_passes && quiet_passes < 2; ++pass) {
        listed = list(root.get());
        quiet_passes = capture_changed(root.get(), listed, taken) && listed.is_whole ? quiet_passes + 1 : 0;
        gone = find_gone(listed, taken.result);
        if (quiet_passes != 0 && gone.empty()) break;
    }
    if (quiet_passes == 0) {
        // What was copied last may refer to files that no listing has shown yet. So this takes all that is older, and nothing newer.
        timespec now{};
        clock_gettime(CLOCK_REALTIME_COARSE, &now);
        taken.until_ns = now.tv_sec * 1'000'000'000 + now.tv_nsec;
        volumes::wait_for_next_tick({0, 0, taken.until_ns | 1, 0});
        listed = list(root.get());
        capture_changed(root.get(), listed, taken);
        gone = find_gone(listed, taken.result);
    }
    // A file that has just been opened may be the successor of a removed one.
    const bool may_remove =
        quiet_passes == 2 && std::ranges::all_of(taken.open, [this](const auto& each) { return m_open.contains(each); });
    const std::function<bool(const std::string&)> is_no_folder = [&listed](const std::string& path) {
        const auto found = listed.files.find(path);
        return found != listed.files.end() && found->second.entry.kind != volumes::entry_kind::folder;
    };
    const std::set<std::string> gone_before = std::exchange(m_gone, {gone.begin(), gone.end()});
    for (const std::string& each : gone) {
        if (may_remove || gone_before.contains(each) || holds_for_any_level(each, is_no_folder)) note_removal(each, taken.result);
    }
    capture_open(root.get(), taken);
    forget_renamed(listed, taken);
    add_notes(listed, taken.result);
    return std::move(taken.result);
}

void folder_tracker::accept(const changes& committed) {
    for (const auto& [path, change] : committed.local) {
        m_known.erase(path);
        if (change.state == source_state::growing) m_open.at(path).accept();
    }
    m_known.insert(committed.stamps.begin(), committed.stamps.end());
}

}  // namespace peerd
