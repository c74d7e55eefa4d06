#include <covey/durable/detail/folder.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/storage/error.hpp>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <system_error>

namespace covey::durable::detail {
namespace {

/// A file that changed less than this long ago can change again without getting another time stamp.
constexpr std::time_t settled_seconds = 3;

[[noreturn]] void throw_file_error(const char* verb, const std::string& path) {
    const int code = errno;
    throw storage::storage_error(std::string("cannot ") + verb + " " + path + ": " + std::generic_category().message(code));
}

std::string last_component(const std::string& path) { return path.substr(path.rfind('/') + 1); }

struct stat status_of(const open_file& file, const std::string& path) {
    struct stat status{};
    if (::fstat(file.get(), &status) != 0) throw_file_error("examine", path);
    return status;
}

storage::bytes chunk_of(const open_file& file, std::size_t index, const std::string& path) {
    const auto size = static_cast<std::size_t>(status_of(file, path).st_size);
    const std::size_t begin = index * chunk_bytes;
    storage::bytes data(std::min(chunk_bytes, size - std::min(size, begin)));
    const std::int64_t count = util::read_all(file.get(), data, static_cast<std::int64_t>(begin));
    if (count < 0) throw_file_error("read", path);
    data.resize(static_cast<std::size_t>(count));
    return data;
}

}  // namespace

folder::folder(const std::string& parent) try {
    const std::filesystem::path base = parent.empty() ? std::filesystem::temp_directory_path() : std::filesystem::path(parent);
    std::filesystem::create_directories(base);
    m_outer = std::filesystem::canonical(base) / "covey-volume-XXXXXX";
    if (::mkdtemp(m_outer.data()) == nullptr) throw_file_error("create", m_outer);
    m_path = m_outer + "/files";
    std::filesystem::create_directory(m_path);
} catch (const std::filesystem::filesystem_error& e) {
    throw storage::storage_error(std::string("cannot create the folder of a volume: ") + e.what());
}

folder::~folder() {
    std::error_code ignored;
    std::filesystem::remove_all(m_outer, ignored);
}

open_file folder::open_parent(const std::string& path, bool creates) const {
    constexpr int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    open_file directory(::open(m_path.c_str(), flags));
    if (directory.get() < 0) throw_file_error("open", m_path);
    for (std::size_t begin = 0, end = path.find('/'); end != path.npos; begin = end + 1, end = path.find('/', begin)) {
        const std::string name = path.substr(begin, end - begin);
        if (creates && ::mkdirat(directory.get(), name.c_str(), 0777) != 0 && errno != EEXIST)
            throw_file_error("create the folder of", path);
        directory = open_file(::openat(directory.get(), name.c_str(), flags));
        if (directory.get() < 0) throw_file_error("open the folder of", path);
    }
    return directory;
}

open_file folder::open_for_reading(const std::string& path) const {
    const open_file parent = open_parent(path, false);
    open_file file(::openat(parent.get(), last_component(path).c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    if (file.get() < 0) throw_file_error("read", path);
    return file;
}

file_entry folder::hash_file(const std::string& path) {
    const open_file file = open_for_reading(path);
    const struct stat status = status_of(file, path);
    const stamp current{static_cast<std::int64_t>(status.st_ino), status.st_size, status.st_ctim.tv_sec, status.st_ctim.tv_nsec};
    if (const auto known = m_hashed.find(path); known != m_hashed.end() && known->second.first == current) return known->second.second;
    const bool is_settled = status.st_ctim.tv_sec + settled_seconds <= std::time(nullptr);
    file_entry entry;
    entry.is_executable = (status.st_mode & S_IXUSR) != 0;
    for (std::size_t index = 0; index * chunk_bytes < static_cast<std::size_t>(status.st_size); ++index) {
        entry.chunks.push_back(sha256(chunk_of(file, index, path)));
    }
    if (is_settled) m_hashed.insert_or_assign(path, std::pair(current, entry));
    return entry;
}

file_set folder::scan(bool is_strict) try {
    file_set files;
    for (const std::filesystem::directory_entry& each : std::filesystem::recursive_directory_iterator(m_path)) {
        const std::filesystem::file_type type = each.symlink_status().type();
        if (type == std::filesystem::file_type::directory) continue;
        const std::string path = each.path().string().substr(m_path.size() + 1);
        if (type == std::filesystem::file_type::regular && is_contained(path)) {
            files.emplace(path, hash_file(path));
        } else if (is_strict) {
            throw error(errc::bad_argument,
                        "cannot commit " + path + ": a volume holds only regular files, with paths of up to 4000 bytes");
        }
    }
    std::erase_if(m_hashed, [&](const auto& known) { return !files.contains(known.first); });
    return files;
} catch (const std::filesystem::filesystem_error& e) {
    throw storage::storage_error(std::string("cannot list the files of a volume: ") + e.what());
}

storage::bytes folder::read_chunk(const std::string& path, std::size_t index) const {
    return chunk_of(open_for_reading(path), index, path);
}

void folder::remove(const std::string& path) const {
    const open_file parent = open_parent(path, false);
    if (::unlinkat(parent.get(), last_component(path).c_str(), 0) != 0 && errno != ENOENT) throw_file_error("remove", path);
    for (std::string at = path; at.find('/') != at.npos;) {
        at.resize(at.rfind('/'));
        if (::unlinkat(open_parent(at, false).get(), last_component(at).c_str(), AT_REMOVEDIR) != 0) break;
    }
}

open_file folder::begin_download(bool is_executable) const {
    const std::string path = m_outer + "/download";
    ::unlink(path.c_str());
    open_file file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, is_executable ? 0777 : 0666));
    if (file.get() < 0) throw_file_error("create", path);
    return file;
}

void folder::append(const open_file& download, bytes_view data) const {
    if (!util::write_all(download.get(), data)) throw_file_error("write a file in", m_outer);
}

void folder::finish_download(const std::string& path) const {
    const open_file parent = open_parent(path, true);
    const std::string name = last_component(path), download = m_outer + "/download";
    ::unlinkat(parent.get(), name.c_str(), AT_REMOVEDIR);  // an empty folder may be in the way
    if (::renameat(AT_FDCWD, download.c_str(), parent.get(), name.c_str()) != 0) throw_file_error("replace", path);
}

}  // namespace covey::durable::detail
