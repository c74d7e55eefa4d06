#include <peerd/common/disk_space.hpp>

#include <peerd/common/text.hpp>

#include <covey/core/detail/descriptor.hpp>

#include <algorithm>
#include <condition_variable>
#include <filesystem>
#include <map>
#include <mutex>

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

namespace peerd {

namespace {

std::mutex space_claims_mutex;
std::condition_variable space_claim_ended;
std::map<std::uint64_t, std::uint64_t> claimed_bytes;  // by device
std::mutex spare_files_mutex;

std::string text_of_space(std::uint64_t bytes) {
    return bytes < (4 << 20) ? std::to_string((bytes + 1023) >> 10) + " KiB" : bytes_text(bytes);
}

}  // namespace

std::uint64_t disk_space::reserve() const noexcept { return std::clamp<std::uint64_t>(total / 8, 4 << 20, 64 << 20); }

std::optional<disk_space> measure_disk(const std::string& path) {
    struct statvfs disk{};
    struct stat status{};
    for (std::filesystem::path each = std::filesystem::absolute(path);
         statvfs(each.c_str(), &disk) != 0 || stat(each.c_str(), &status) != 0; each = each.parent_path()) {
        if (each == each.parent_path()) return std::nullopt;
    }
    if (disk.f_blocks == 0) return std::nullopt;
    return disk_space{status.st_dev, disk.f_blocks * disk.f_frsize, (geteuid() == 0 ? disk.f_bfree : disk.f_bavail) * disk.f_frsize};
}

bool has_room_for_log(const std::string& path, std::uint64_t bytes) {
    const std::optional<disk_space> disk = measure_disk(path);
    return !disk || disk->free >= disk->floor_for_logs() + bytes;
}

no_room::no_room(const std::string& what, const std::string& path, std::uint64_t its_bytes, const disk_space& disk)
    : host_fault("no space for " + what + ": it needs " + text_of_space(its_bytes) + ", and the disk of " + path + " has " +
                 text_of_space(disk.free) + " free, of which " + bytes_text(disk.reserve()) + " are a reserve"),
      bytes(its_bytes) {}

void require_room(const std::string& what, const std::string& path, std::uint64_t bytes) {
    const std::optional<disk_space> disk = measure_disk(path);
    if (disk && disk->room() < bytes) throw no_room(what, path, bytes, *disk);
}

void require_room_for_job(const std::string& what, const std::string& path, std::uint64_t bytes) {
    const std::optional<disk_space> disk = measure_disk(path);
    if (!disk || bytes > disk->reserve() / 8 || disk->free < disk->reserve() / 4 + bytes) require_room(what, path, bytes);
}

space_claim::space_claim(const std::string& what, const std::string& path, std::uint64_t bytes) {
    const auto give_up = std::chrono::steady_clock::now() + std::chrono::minutes(10);
    for (;;) {
        std::optional<disk_space> disk = measure_disk(path);
        if (!disk) return;
        if (disk->room() < bytes) throw no_room(what, path, bytes, *disk);
        std::unique_lock lock(space_claims_mutex);
        std::uint64_t& claimed = claimed_bytes[disk->device];
        disk->free -= std::min(disk->free, claimed);
        if (disk->room() >= bytes) {
            m_device = disk->device;
            claimed += m_bytes = bytes;
            return;
        }
        if (std::chrono::steady_clock::now() >= give_up) throw no_room(what, path, bytes, *disk);
        space_claim_ended.wait_for(lock, std::chrono::seconds(1));
    }
}

space_claim::~space_claim() {
    const std::lock_guard lock(space_claims_mutex);
    claimed_bytes[m_device] -= m_bytes;
    space_claim_ended.notify_all();
}

void fill_spare_file(const std::string& path) {
    const std::lock_guard lock(spare_files_mutex);
    const std::optional<disk_space> disk = measure_disk(path);
    if (!disk || disk->room() < disk->reserve()) return;
    const auto size = static_cast<off_t>(disk->reserve() / 2);
    if (struct stat status{}; stat(path.c_str(), &status) == 0 && status.st_size >= size) return;
    const covey::detail::descriptor file(open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0666));
    if (file) posix_fallocate(file.get(), 0, size);
}

bool shrink_spare_file(const std::string& path, std::uint64_t bytes) {
    const std::lock_guard lock(spare_files_mutex);
    const covey::detail::descriptor file(open(path.c_str(), O_WRONLY | O_NOFOLLOW | O_CLOEXEC));
    const off_t size = file ? lseek(file.get(), 0, SEEK_END) : 0;
    return size > 0 && ftruncate(file.get(), size - static_cast<off_t>(std::min(static_cast<std::uint64_t>(size), bytes))) == 0;
}

}  // namespace peerd
