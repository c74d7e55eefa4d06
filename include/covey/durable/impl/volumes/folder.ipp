#include <covey/durable/detail/folder.hpp>
#include <covey/storage/error.hpp>

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <climits>
#include <ctime>
#include <memory>
#include <system_error>
#include <thread>

namespace covey::durable::detail {
namespace {

std::int64_t nanoseconds_in(const timespec& time) {
    return static_cast<std::int64_t>(static_cast<std::uint64_t>(time.tv_sec) * 1'000'000'000 + static_cast<std::uint64_t>(time.tv_nsec));
}

class folder_lister {
public:
    explicit folder_lister(const std::function<bool(const std::string&)>& wants) : m_wants(wants) {}

    /// Reads all names first, so that only one descriptor for each level is open.
    void add_entries(int folder, const std::string& prefix) {
        std::vector<std::string> names;
        util::descriptor copy(::openat(folder, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
        const auto close = [](DIR* open) { ::closedir(open); };
        std::unique_ptr<DIR, decltype(close)> entries(copy ? ::fdopendir(copy.get()) : nullptr, close);
        if (!entries) return prefix.empty() ? throw_file_error("list", "the folder") : note_failure(prefix.substr(0, prefix.size() - 1));
        static_cast<void>(copy.release());
        errno = 0;
        while (const dirent* const each = ::readdir(entries.get())) names.emplace_back(each->d_name);  // NOLINT(concurrency-mt-unsafe)
        if (errno != 0) throw_file_error("list", "./" + prefix);
        entries.reset();
        for (const std::string& name : names) {
            if (name == "." || name == "..") continue;
            const std::string path = prefix + name;
            !m_wants || m_wants(path) ? add_entry(folder, name, path) : static_cast<void>(found.skipped.insert(path));
        }
    }

    folder_listing found;

private:
    void add_entry(int folder, const std::string& name, const std::string& path) {
        struct stat status{};
        if (::fstatat(folder, name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0) return note_failure(path);
        if (!is_contained(path)) return leave_out(path, "its path is longer than 4000 bytes");
        if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode) && !S_ISLNK(status.st_mode))
            return leave_out(path, "it is a pipe, socket or device");
        const bool may_be_unreadable = status.st_uid != m_user || (status.st_mode & S_IRUSR) == 0;
        if (S_ISREG(status.st_mode) && may_be_unreadable && ::faccessat(folder, name.c_str(), R_OK, AT_EACCESS) != 0)
            return note_failure(path);
        local_file file = describe_file(status);
        if (S_ISLNK(status.st_mode)) {
            std::array<char, PATH_MAX> target{};
            const ssize_t length = ::readlinkat(folder, name.c_str(), target.data(), target.size() - 1);
            if (length <= 0) return note_failure(path);
            file.entry.target.assign(target.data(), static_cast<std::size_t>(length));
        }
        if (file.entry.mode != (status.st_mode & 07777)) found.simplified.insert(path);
        found.files.emplace(path, std::move(file));
        if (!S_ISDIR(status.st_mode)) return;
        const util::descriptor inner(::openat(folder, name.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
        inner ? add_entries(inner.get(), path + "/") : note_failure(path);
    }

    void leave_out(const std::string& path, const char* why) { found.left_out[path] = why; }
    void note_failure(const std::string& path) {
        if (errno == EACCES) return leave_out(path, "it is not readable");
        if (errno != ENOENT && errno != ENOTDIR && errno != ELOOP && errno != EINVAL) throw_file_error("examine", path);
        found.is_whole = false;
    }

    const std::function<bool(const std::string&)>& m_wants;
    const uid_t m_user = ::geteuid();
};

}  // namespace

void throw_file_error(const char* verb, const std::string& path) {
    const int code = errno;
    throw storage::storage_error(std::string("cannot ") + verb + " " + path + ": " + std::generic_category().message(code));
}

local_file describe_file(const struct stat& status) {
    const entry_kind kind = S_ISDIR(status.st_mode) ? entry_kind::folder : S_ISLNK(status.st_mode) ? entry_kind::link : entry_kind::file;
    const file_time modified{status.st_mtim.tv_sec, static_cast<std::uint32_t>(status.st_mtim.tv_nsec)};
    return {{kind, status.st_mode & (kind == entry_kind::folder ? 03777U : 0777U), modified},
            {status.st_size, nanoseconds_in(status.st_mtim), nanoseconds_in(status.st_ctim), static_cast<std::int64_t>(status.st_ino)}};
}

bool folder_listing::lacks(const std::string& path) const {
    if (files.contains(path)) return false;
    for (std::size_t end = 0; (!left_out.empty() || !skipped.empty()) && end != std::string::npos;) {
        end = path.find('/', end + 1);
        const std::string level = path.substr(0, end);
        if (left_out.contains(level) || skipped.contains(level)) return false;
    }
    return true;
}

folder_listing list_folder(int folder, const std::function<bool(const std::string&)>& wants) {
    folder_lister lister(wants);
    lister.add_entries(folder, "");
    return std::move(lister.found);
}

util::descriptor open_folder(const std::string& path) {
    util::descriptor folder(::open(path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!folder) throw_file_error("open", path);
    return folder;
}

util::descriptor open_below(int folder, const std::string& path, int flags) {
    util::descriptor opened;
    for (std::size_t begin = 0, end = 0; end != path.npos; begin = end + 1) {
        end = path.find('/', begin);
        const int how = (end == path.npos ? flags : O_PATH | O_DIRECTORY) | O_NOFOLLOW | O_CLOEXEC;
        const int next = ::openat(begin == 0 ? folder : opened.get(), path.substr(begin, end - begin).c_str(), how, 0600);
        const int code = errno;
        opened = util::descriptor(next);
        errno = code;
        if (!opened) break;
    }
    return opened;
}

util::descriptor open_parent(int folder, const std::string& path) {
    return open_below(folder, path.find('/') == path.npos ? "." : path.substr(0, path.rfind('/')), O_PATH | O_DIRECTORY);
}

std::string path_of_descriptor(int file) { return "/proc/self/fd/" + std::to_string(file); }

std::uint64_t find_data(int file, std::uint64_t from) {
    const off_t found = ::lseek(file, static_cast<off_t>(from), SEEK_DATA);
    if (found >= 0) return static_cast<std::uint64_t>(found);
    return errno == ENXIO ? UINT64_MAX : from;
}

/// Some file systems count whole seconds, or two. The bound is for those with another clock.
void wait_for_next_tick(const file_stamp& stamp) {
    constexpr std::int64_t second = 1'000'000'000;
    const bool is_coarse = stamp[2] % second == 0;
    for (int waited_ms = 0; waited_ms < (is_coarse ? 2000 : 20); ++waited_ms) {
        timespec now{};
        ::clock_gettime(CLOCK_REALTIME_COARSE, &now);
        const std::int64_t age = nanoseconds_in(now) - stamp[2];
        if (age > (is_coarse ? 2 * second : 0) || age < -second) return;
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
}

}  // namespace covey::durable::detail
