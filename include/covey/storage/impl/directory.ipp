#include <covey/core/error.hpp>
#include <covey/storage/detail/backends.hpp>
#include <covey/storage/detail/keys.hpp>
#include <covey/storage/error.hpp>
#include <covey/util/files.hpp>

#include <dirent.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstdio>
#include <ctime>
#include <system_error>
#include <utility>

namespace covey::storage::detail {
namespace {

/// A temporary file that has not changed for this many seconds has lost its writer.
constexpr std::time_t stale_seconds = 3600;
/// How often an operation starts again because another process removed its directory or file.
constexpr int race_attempts = 100;

/// Thrown by the helpers below, and translated by the operation that knows the key.
struct system_failure {
    int code;
};

bool is_absent(int code) noexcept { return code == ENOENT || code == ENOTDIR; }

/// NFS keeps a removed or replaced file under such a name while a reader has it open.
bool is_nfs_leftover(std::string_view name) noexcept {
    return name.size() == 28 && name.starts_with(".nfs") && name.find_first_not_of("0123456789abcdef", 4) == name.npos;
}

/// The parent of "/a" is "", which stands for the root.
std::string parent_of(const std::string& path) { return path.substr(0, path.rfind('/')); }

/// A new file beside the target. Its name is removed on destruction.
class temporary_file {
public:
    explicit temporary_file(const std::string& directory)
        : m_path(directory + "/" + std::string(temporary_prefix) + random_token()),
          m_file(::open(m_path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666)) {
        if (m_file.get() < 0) throw system_failure{errno};
    }
    ~temporary_file() {
        m_file.reset();  // NFS would rename an open file instead of removing it
        ::unlink(m_path.c_str());
    }

    void append(bytes_view data) {
        if (!util::write_all(m_file.get(), data)) throw system_failure{errno};
    }

    bool publish(const std::string& target, write_mode mode) {
        if (!util::sync_file(m_file.get())) throw system_failure{errno};
        if (mode == write_mode::if_absent) return link(target);
        if (::rename(m_path.c_str(), target.c_str()) != 0) throw system_failure{errno};
        return true;
    }

private:
    bool link(const std::string& target) {
        if (::link(m_path.c_str(), target.c_str()) == 0) return true;
        int code = errno;
        struct stat status{};
        // NFS reports a failure if it repeats a request whose reply was lost.
        if (::stat(m_path.c_str(), &status) == 0 && status.st_nlink == 2) return true;
        if (code == EPERM || code == EOPNOTSUPP) {  // no hard links on this file system
            if (::renameat2(AT_FDCWD, m_path.c_str(), AT_FDCWD, target.c_str(), RENAME_NOREPLACE) == 0) return true;
            code = errno;
        }
        if (code != EEXIST) throw system_failure{code};
        if (::stat(target.c_str(), &status) == 0 && S_ISDIR(status.st_mode)) throw system_failure{EISDIR};
        return false;
    }

    std::string m_path;
    util::descriptor m_file;
};

/// Makes a directory's entries durable, unless it has been removed meanwhile.
void sync_directory(const std::string& path) {
    if (!util::sync_path(path + "/") && !is_absent(errno) && errno != EACCES && errno != ESTALE && errno != EROFS)
        throw system_failure{errno};
}

bool is_file(const std::string& path) {
    struct stat status{};
    if (::stat(path.c_str(), &status) == 0) return !S_ISDIR(status.st_mode);
    if (!is_absent(errno)) throw system_failure{errno};
    return false;
}

std::optional<bytes> read_file(const std::string& path) {
    const util::descriptor file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));  // a FIFO would block otherwise
    if (file.get() < 0 && is_absent(errno)) return std::nullopt;
    struct stat status{};
    if (file.get() < 0 || ::fstat(file.get(), &status) != 0) throw system_failure{errno};
    if (S_ISDIR(status.st_mode)) return std::nullopt;
    bytes data(S_ISREG(status.st_mode) ? static_cast<std::size_t>(status.st_size) : 0);
    const std::int64_t count = util::read_all(file.get(), data);
    if (count < 0) throw system_failure{errno};
    data.resize(static_cast<std::size_t>(count));
    return data;
}

std::vector<std::string> names_in(const std::string& path, std::string_view prefix) {
    const auto close = [](DIR* directory) { ::closedir(directory); };
    const std::unique_ptr<DIR, decltype(close)> directory(::opendir(path.c_str()), close);
    std::vector<std::string> names;
    while (directory != nullptr) {
        errno = 0;
        const dirent* const entry = ::readdir(directory.get());
        if (entry == nullptr) break;
        const std::string_view name = entry->d_name;
        if (name != "." && name != ".." && (name.starts_with(prefix) || name.starts_with(temporary_prefix))) names.emplace_back(name);
    }
    if (errno != 0 && !is_absent(errno) && errno != ESTALE) throw system_failure{errno};
    return names;
}

/// Returns whether the path, or the nearest folder above it that exists, is on a file system without caches on other hosts.
bool is_local(std::string path) {
    constexpr std::uint32_t zfs_magic = 0x2fc12fc1;
    constexpr std::array<std::uint32_t, 7> local{EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC,    F2FS_SUPER_MAGIC,
                                                 zfs_magic,        TMPFS_MAGIC,     OVERLAYFS_SUPER_MAGIC};
    struct statfs about{};
    for (; ::statfs((path + "/").c_str(), &about) != 0; path = parent_of(path)) {
        if (errno != ENOENT || path.empty()) return false;
    }
    return std::find(local.begin(), local.end(), static_cast<std::uint32_t>(about.f_type)) != local.end();
}

class directory_backend final : public backend {
public:
    explicit directory_backend(std::string root) : m_root(std::move(root)) {}

    bool write(const std::string& key, bytes_view head, bytes_view body, write_mode mode) override {
        const std::string path = path_of(key);
        return attempt("write", path, [&] {
            const bool written = (mode == write_mode::replace || !is_file(path)) && publish(path, head, body, mode);
            // Another writer may have created any of these entries without having synchronized it yet.
            for (std::string at = path; !at.empty() && at.size() >= m_root.size(); at = parent_of(at)) sync_directory(parent_of(at));
            return written;
        });
    }

    std::optional<bytes> read(const std::string& key) override {
        const std::string path = path_of(key);
        return attempt("read", path, [&] { return read_file(path); });
    }

    bool exists(const std::string& key) override {
        const std::string path = path_of(key);
        return attempt("look for", path, [&] { return is_file(path); });
    }

    std::vector<std::string> list(const std::string& prefix) override {
        const std::size_t folder_size = prefix.rfind('/') + 1;
        return attempt("list", path_of(prefix), [&] {
            std::vector<std::string> keys;
            collect(prefix.substr(0, folder_size), prefix.substr(folder_size), keys);
            return keys;
        });
    }

    void remove(const std::string& key) override {
        const std::string path = path_of(key);
        attempt("remove", path, [&] {
            if (::unlink(path.c_str()) != 0 && !is_absent(errno) && errno != EISDIR) throw system_failure{errno};
            sync_directory(remove_empty(parent_of(path)));
        });
    }

    std::string location() const override { return m_root.empty() ? "/" : m_root; }

    bool can_append() override { return is_local(m_root); }

    void append(const std::string& key, std::uint64_t size, bytes_view data) override {
        const std::string path = path_of(key);
        const util::descriptor file(::open(path.c_str(), O_WRONLY | O_APPEND | O_NONBLOCK | O_CLOEXEC));
        const off_t end = file ? ::lseek(file.get(), 0, SEEK_END) : -1;
        if (end < 0) fail("append to", path, errno);
        if (static_cast<std::uint64_t>(end) != size) throw storage_error("cannot append to " + path + ": another writer has changed it");
        if (!util::write_all(file.get(), data) || !util::sync_file(file.get())) fail("append to", path, errno);
    }

private:
    std::string path_of(const std::string& key) const { return m_root + "/" + key; }

    template <class Operation>
    static std::invoke_result_t<Operation> attempt(const char* verb, const std::string& path, Operation operation) {
        for (int count = 1;; ++count) {
            try {
                return operation();
            } catch (const system_failure& failure) {
                if ((failure.code != ENOENT && failure.code != ESTALE) || count == race_attempts) fail(verb, path, failure.code);
            }
        }
    }

    [[noreturn]] static void fail(const char* verb, const std::string& path, int code) {
        std::string message = std::string("cannot ") + verb + " " + path + ": " + std::generic_category().message(code);
        if (code == ENOSPC || code == EDQUOT) message += "; free some space or use another location";
        if (code == ENOTDIR || code == EISDIR) message += "; a path cannot be both a key and a folder";
        throw storage_error(message);
    }

    bool publish(const std::string& path, bytes_view head, bytes_view body, write_mode mode) const {
        const std::string directory = parent_of(path);
        try {
            make_directory(directory);
            temporary_file file(directory);
            file.append(head);
            file.append(body);
            ::rmdir(path.c_str());  // a crash may have left an empty folder of this name
            return file.publish(path, mode);
        } catch (const system_failure& failure) {
            if (failure.code != ENOENT) remove_empty(directory);
            throw;
        }
    }

    void make_directory(const std::string& path) const {
        if (path.empty() || ::access(path.c_str(), F_OK) == 0) return;
        make_directory(parent_of(path));
        if (::mkdir(path.c_str(), 0777) != 0 && errno != EEXIST) throw system_failure{errno};
        if (path.size() < m_root.size()) sync_directory(parent_of(path));  // write() covers the others
    }

    /// Removes a folder and its parents below the root while they are empty, and returns the first that remains. A writer's temporary
    /// file protects its folder, and a writer that has none yet starts again.
    std::string remove_empty(std::string path) const {
        while (path.size() > m_root.size() && (::rmdir(path.c_str()) == 0 || errno == ENOENT)) path = parent_of(path);
        return path;
    }

    /// `folder` is empty or ends with a slash. Also removes stale temporary files.
    void collect(const std::string& folder, const std::string& prefix, std::vector<std::string>& keys) const {
        for (const std::string& name : names_in(path_of(folder), prefix)) {
            const std::string key = folder + name;
            const std::string path = path_of(key);
            struct stat status{};
            if (::lstat(path.c_str(), &status) != 0) {
                if (!is_absent(errno)) throw system_failure{errno};
            } else if (name.starts_with(temporary_prefix)) {
                if (status.st_mtime < std::time(nullptr) - stale_seconds && ::unlink(path.c_str()) == 0) remove_empty(parent_of(path));
            } else if (S_ISDIR(status.st_mode)) {
                if (key_fault(key) == nullptr) collect(key + "/", {}, keys);
            } else if (!is_nfs_leftover(name) && (!S_ISLNK(status.st_mode) || is_file(path))) {
                keys.push_back(key);
            }
        }
    }

    std::string m_root;  // absolute, without a final slash
};

std::string working_directory() {
    std::array<char, PATH_MAX> path{};
    if (::getcwd(path.data(), path.size()) == nullptr) {
        throw storage_error("cannot find the working directory: " + std::generic_category().message(errno));
    }
    return path.data();
}

}  // namespace

std::shared_ptr<backend> open_directory(std::string_view path) {
    const std::string absolute = (path.starts_with('/') ? "" : working_directory() + "/") + std::string(path);
    std::string root;
    // ".." stays, because its meaning depends on symbolic links.
    for (std::size_t begin = 0; begin < absolute.size();) {
        const std::string name = absolute.substr(begin, absolute.find('/', begin) - begin);
        if (!name.empty() && name != ".") root.append("/").append(name);
        begin += name.size() + 1;
    }
    return std::make_shared<directory_backend>(std::move(root));
}

}  // namespace covey::storage::detail
