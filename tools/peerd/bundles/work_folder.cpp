#include <peerd/bundles/work_folder.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <map>
#include <set>
#include <stdexcept>
#include <system_error>

#include <fcntl.h>
#include <sys/sendfile.h>
#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;
namespace images = covey::detail::images;

/// The owner can always read it, as the submitter could.
void set_mode_and_time(const std::string& path, const bundle_manifest::file& entry) {
    constexpr std::int64_t second = 1'000'000'000;
    bool is_set = true;
    if (entry.mode && entry.link.empty())
        is_set = chmod(path.c_str(), entry.blob.empty() ? *entry.mode | 0500 : (*entry.mode & 0777) | 0400) == 0;
    if (is_set && entry.modified_ns) {
        const std::int64_t rest = *entry.modified_ns % second;
        const timespec time{*entry.modified_ns / second - (rest < 0 ? 1 : 0), rest < 0 ? rest + second : rest};
        const timespec times[] = {{0, UTIME_OMIT}, time};
        is_set = utimensat(AT_FDCWD, path.c_str(), times, AT_SYMLINK_NOFOLLOW) == 0;
    }
    if (!is_set) throw std::system_error(errno, std::generic_category(), "cannot set the mode and time of " + path);
}

std::size_t stamp_of_state(const std::string& name, std::uint64_t bytes, timespec time) {
    return std::hash<std::string>()(name + "//" + std::to_string(bytes) + "/" + std::to_string(time.tv_sec) + "." +
                                    std::to_string(time.tv_nsec));
}

}  // namespace

descriptor copy_blob_range(const std::string& blob, std::uint64_t offset, std::uint64_t bytes, const fs::path& to, bool is_executable) {
    const descriptor source(open(blob.c_str(), O_RDONLY | O_CLOEXEC));
    descriptor target(open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, is_executable ? 0700 : 0600));
    if (!source || !target) throw std::system_error(errno, std::generic_category(), "cannot create " + to.string());
    for (auto at = static_cast<off_t>(offset); bytes != 0;) {
        const ssize_t n = sendfile(target.get(), source.get(), &at, std::min<std::uint64_t>(bytes, 1u << 30));
        if (n < 0) throw std::system_error(errno, std::generic_category(), "cannot write " + to.string());
        if (n == 0) throw std::runtime_error("invalid bundle: a file is longer than its blob");
        bytes -= static_cast<std::uint64_t>(n);
    }
    return target;
}

/// Links come after all files and folders, so one with the name of either fails. Modes come last, because they may forbid writing.
std::vector<std::size_t> write_files(program_store& store, const std::vector<bundle_manifest::file>& files, const std::string& root) {
    std::uint64_t bytes = 0;
    for (const bundle_manifest::file& each : files) bytes += each.bytes;
    require_room_for_job("the job's files", store.directory(), bytes);
    std::map<std::string, std::string> blobs;
    for (const bundle_manifest::file& each : files) {
        const fs::path path = fs::path(root) / each.path;
        fs::create_directories(each.blob.empty() && each.link.empty() ? path : path.parent_path());
        if (each.blob.empty()) continue;
        std::string& blob = blobs[each.blob];
        if (blob.empty()) blob = require_blob(store, each.blob);
        copy_blob_range(blob, each.offset, each.bytes, path, each.is_executable);
    }
    for (const bundle_manifest::file& each : files) {
        if (!each.link.empty()) fs::create_symlink(each.link, fs::path(root) / each.path);
    }
    std::vector<std::size_t> stamps;
    std::set<fs::path> folders;
    for (const bundle_manifest::file& each : files) {
        set_mode_and_time(root + "/" + each.path, each);
        stamps.push_back(stamp_of_file(root + "/" + each.path, each.path));
        for (fs::path folder = fs::path(each.path).parent_path(); !folder.empty() && folders.insert(folder).second;
             folder = folder.parent_path())
            stamps.push_back(stamp_of_file((root + "/").append(folder), folder));
        // stamp_task_folder moves the time of a file that is this new.
        if (const std::time_t second = each.modified_ns.value_or(0) / 1'000'000'000; second >= std::time(nullptr))
            stamps.push_back(stamp_of_state(each.path, each.bytes, {second - 1, 999'999'999}));
    }
    return stamps;
}

std::size_t stamp_of_file(const std::string& path, const std::string& name) {
    struct stat info{};
    lstat(path.c_str(), &info);
    return stamp_of_state(name, static_cast<std::uint64_t>(info.st_size), info.st_mtim);
}

void make_mount_point(const std::string& root, const std::string& path) {
    const std::string failure = "cannot put a volume at " + path + ": ";
    const auto require_no_files = [&](const std::string& folder) {
        if (fs::exists(folder) && !(fs::is_directory(folder) && fs::is_empty(folder)))
            throw_failure(failure_code::bad_argument, failure + "--files or --working-dir has files there",
                          "add --exclude /" + path + ", or choose another path");
    };
    std::error_code missing;
    fs::path folder = root;
    for (const fs::path& name : fs::path(path)) {
        if (fs::is_symlink(folder))
            throw_failure(failure_code::failed, failure + folder.filename().string() + " is a link", "name the folder that it leads to");
        fs::permissions(folder, fs::perms::owner_all, fs::perm_options::add, missing);
        folder /= name;
    }
    if (fs::is_symlink(folder)) {
        if (fs::read_symlink(folder).is_relative()) require_no_files(root + images::resolve_in(root, path));
        fs::remove(folder);
    }
    if (fs::is_directory(folder)) fs::permissions(folder, fs::perms::owner_all, fs::perm_options::add);
    // Version control needs such a file to keep an empty folder.
    for (const char* const each : {".gitkeep", ".keep", ".gitignore"}) fs::remove(folder / each, missing);
    require_no_files(folder);
    fs::create_directories(folder);
}

}  // namespace peerd
