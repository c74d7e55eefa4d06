#include <peerd/storage/folder_tracker.hpp>

#include <peerd/launch/job_report.hpp>

#include <covey/util/files.hpp>

#include <algorithm>
#include <csignal>
#include <filesystem>

#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

constexpr int max_snapshot_passes = 8;

std::int64_t nanoseconds_in(const timespec& time) {
    return static_cast<std::int64_t>(static_cast<std::uint64_t>(time.tv_sec) * 1'000'000'000 + static_cast<std::uint64_t>(time.tv_nsec));
}

folder_tracker::stamp stamp_in(const struct stat& status) {
    return {status.st_size, nanoseconds_in(status.st_mtim), nanoseconds_in(status.st_ctim), static_cast<std::int64_t>(status.st_ino)};
}

bool has_stamp(const folder_tracker::stamps& all, const std::string& path, const folder_tracker::stamp& stamp) {
    const auto found = all.find(path);
    return found != all.end() && found->second == stamp;
}

std::int64_t unchanged_ms(const struct stat& status) { return wall_clock_ms() - nanoseconds_in(status.st_ctim) / 1'000'000; }

/// The kernel grants a read lease only while nobody has the file open for writing. Without leases, a file must have rested instead.
bool examine_if_closed(int file, struct stat& status) {
    fcntl(file, F_SETSIG, SIGURG);  // a writer that comes meanwhile raises this, which unlike SIGIO is ignored
    const bool is_leased = fcntl(file, F_SETLEASE, F_RDLCK) == 0;
    if (!is_leased && errno == EAGAIN) return false;
    const bool is_file = fstat(file, &status) == 0 && S_ISREG(status.st_mode);
    if (is_leased) fcntl(file, F_SETLEASE, F_UNLCK);
    return is_file && (is_leased || unchanged_ms(status) > 10'000);
}

/// Returns false, and leaves no copy, if the file was written meanwhile.
bool copy_unchanged(int file, const struct stat& before, const std::string& target) {
    const covey::util::descriptor copy(open(target.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600 | (before.st_mode & S_IXUSR)));
    if (!copy) throw_for_file("create", target);
    off_t at = 0;
    for (ssize_t count = 1; count != 0 && at < before.st_size;) {
        count = sendfile(copy.get(), file, &at, static_cast<std::size_t>(before.st_size - at));
        if (count < 0) throw_for_file("write", target);
    }
    struct stat after{};
    const bool is_same = fstat(file, &after) == 0 && at == before.st_size && at == after.st_size &&
                         nanoseconds_in(after.st_mtim) == nanoseconds_in(before.st_mtim);
    if (!is_same) unlink(target.c_str());
    return is_same;
}

}  // namespace

struct folder_tracker::capture {
    changes result;
    std::set<std::string> open;
    std::set<std::string> fresh;  // so recent that another write may leave the same stamp
    std::size_t copies = 0;
};

folder_tracker::folder_tracker(std::string folder) : m_folder(std::move(folder)) { m_known = final_changes().present; }

/// Returns false if something vanished while it looked.
bool folder_tracker::list(const std::string& prefix, changes& found) const {
    bool is_whole = true;
    std::error_code failure;
    for (std::filesystem::directory_iterator at(m_folder + "/" + prefix, failure), end; at != end; at.increment(failure)) {
        const std::string path = prefix + at->path().filename().string();
        struct stat status{};
        if (lstat(at->path().c_str(), &status) != 0) {
            if (errno != ENOENT && errno != ENOTDIR) throw_for_file("examine", path);
            is_whole = false;
        } else if (S_ISDIR(status.st_mode)) {
            is_whole = list(path + "/", found) && is_whole;
        } else if (S_ISREG(status.st_mode) && covey::durable::detail::is_contained(path)) {
            found.present[path] = stamp_in(status);
        } else if (!S_ISLNK(status.st_mode) || !add_link(path, found)) {
            found.unsupported = path;
        }
    }
    if (failure && failure.value() != ENOENT && failure.value() != ENOTDIR) throw std::system_error(failure, "cannot list ./" + prefix);
    return is_whole && !failure;
}

/// Returns false unless it leads to a file in the folder.
bool folder_tracker::add_link(const std::string& path, changes& found) const {
    std::error_code no_target, no_folder;
    const std::string target = std::filesystem::canonical(m_folder + "/" + path, no_target);
    const std::string folder = std::filesystem::canonical(m_folder, no_folder);
    struct stat status{};
    if (no_target || no_folder || !target.starts_with(folder + "/") || !covey::durable::detail::is_contained(path)) return false;
    if (lstat(target.c_str(), &status) != 0 || !S_ISREG(status.st_mode)) return false;
    found.present[path] = stamp_in(status);
    found.links[path] = target;
    return true;
}

std::string folder_tracker::source_of(const std::string& path, const changes& found) const {
    const auto link = found.links.find(path);
    return link != found.links.end() ? link->second : m_folder + "/" + path;
}

folder_tracker::changes folder_tracker::final_changes() const {
    changes found;
    if (std::filesystem::is_symlink(m_folder) || !list("", found))
        throw std::runtime_error("the program has removed or replaced its folder");
    for (const auto& [path, now] : found.present) {
        if (!has_stamp(m_known, path, now)) found.written[path] = source_of(path, found);
    }
    return found;
}

/// Returns true if there was nothing to copy.
bool folder_tracker::capture_changed(const changes& listed, const std::string& staging, capture& taken) const {
    bool is_at_rest = true;
    taken.open.clear();
    for (const auto& [path, now] : listed.present) {
        if (has_stamp(taken.result.present, path, now)) continue;
        const covey::util::descriptor file(open(source_of(path, listed).c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
        if (!file && errno != ENOENT && errno != ENOTDIR && errno != ELOOP) throw_for_file("read", path);
        struct stat status{};
        if (file && !examine_if_closed(file.get(), status)) {
            taken.open.insert(path);
            continue;
        }
        is_at_rest = false;
        const bool is_fresh = unchanged_ms(status) < (status.st_ctim.tv_nsec != 0 ? 50 : 3000);
        const std::string copy = staging + "/" + std::to_string(++taken.copies);
        if (!file || !copy_unchanged(file.get(), status, copy)) continue;
        if (const std::string older = std::exchange(taken.result.written[path], copy); !older.empty()) unlink(older.c_str());
        taken.result.present[path] = stamp_in(status);
        if (is_fresh) taken.fresh.insert(path);
    }
    return is_at_rest;
}

folder_tracker::changes folder_tracker::snapshot(const std::string& staging) {
    capture taken;
    taken.result.present = m_known;
    if (std::filesystem::is_symlink(m_folder)) return taken.result;
    changes listed;
    // A listing can miss a file that is being renamed, so a removal needs two that agree.
    int quiet_passes = 0;
    const auto is_gone = [&listed](const auto& each) { return !listed.present.contains(each.first); };
    for (int pass = 0; pass < max_snapshot_passes && quiet_passes < 2; ++pass) {
        listed = {};
        const bool is_whole = list("", listed);
        quiet_passes = capture_changed(listed, staging, taken) && is_whole ? quiet_passes + 1 : 0;
        if (quiet_passes != 0 && std::none_of(taken.result.present.begin(), taken.result.present.end(), is_gone)) break;
    }
    for (const std::string& path : taken.fresh) taken.result.present[path] = {};
    // A file that has just been opened may be the successor of a removed one.
    if (quiet_passes == 2 && std::includes(m_open.begin(), m_open.end(), taken.open.begin(), taken.open.end())) {
        std::erase_if(taken.result.present, is_gone);
        std::erase_if(taken.result.written, is_gone);
    }
    m_open = std::move(taken.open);
    taken.result.unsupported = listed.unsupported;
    return std::move(taken.result);
}

}  // namespace peerd
