#include <peerd/hosting/host_faults.hpp>

#include <peerd/launch/control_group.hpp>

#include <covey/util/files.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdint>
#include <system_error>

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

namespace peerd {

namespace {

constexpr std::uint64_t min_free_bytes = std::uint64_t{1} << 20;

/// Returns an error number, or 0.
int try_writing(const std::string& directory) {
    const std::string path = directory + "/.write-test";
    const covey::util::descriptor file(open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
    const bool works = file && covey::util::write_all(file.get(), covey::as_bytes_view("test")) && covey::util::sync_file(file.get());
    const int error = works ? 0 : errno;
    unlink(path.c_str());
    return error;
}

}  // namespace

std::string find_disk_fault(const std::string& directory, bool writes) {
    struct statvfs disk{};
    int error = statvfs(directory.c_str(), &disk) == 0 && access(directory.c_str(), W_OK) == 0 ? 0 : errno;
    // Some file systems count no blocks or files.
    const std::uint64_t free_blocks = geteuid() == 0 ? disk.f_bfree : disk.f_bavail;
    const bool is_full = (disk.f_blocks != 0 && free_blocks * disk.f_frsize < min_free_bytes) || (disk.f_files != 0 && disk.f_ffree == 0);
    if (error == 0 && is_full) error = ENOSPC;
    if (error == 0 && writes) error = try_writing(directory);
    if (error == 0) return {};
    return (error == ENOSPC ? "disk full: " : "cannot write to ") + directory + ": " + std::generic_category().message(error);
}

bool is_host_fault(int error) noexcept {
    constexpr std::array errors{ENOSPC, EDQUOT, EROFS, EIO, EMFILE, ENFILE, ENOMEM, EAGAIN};
    return std::ranges::contains(errors, error);
}

bool is_host_fault(const std::exception& failure) noexcept {
    const auto* const system = dynamic_cast<const std::system_error*>(&failure);
    if (system == nullptr) return dynamic_cast<const host_fault*>(&failure) != nullptr;
    return system->code().default_error_condition().category() == std::generic_category() && is_host_fault(system->code().value());
}

}  // namespace peerd
