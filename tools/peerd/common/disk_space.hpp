// Counts the space on a daemon's disks, so that what it stores for jobs leaves room for its records. All functions block.
#pragma once

#include <peerd/launch/control_group.hpp>

#include <cstdint>
#include <optional>
#include <string>

namespace peerd {

struct disk_space {
    std::uint64_t device = 0;
    std::uint64_t total = 0;
    std::uint64_t free = 0;

    /// Volumes, programs and images leave so much free.
    std::uint64_t reserve() const noexcept;
    /// Below this, a job that keeps writing files is ended.
    std::uint64_t floor_for_jobs() const noexcept { return reserve() / 4 * 3; }
    /// Below this, output is dropped. It is lower, so that a log can tell of the others.
    std::uint64_t floor_for_logs() const noexcept { return reserve() / 8 * 3; }
    /// Returns what is free beyond the reserve.
    std::uint64_t room() const noexcept { return free > reserve() ? free - reserve() : 0; }
};

/// The path need not exist. Returns nothing for a file system that counts no blocks.
std::optional<disk_space> measure_disk(const std::string& path);
/// Returns false if so many bytes of a log would be too many.
bool has_room_for_log(const std::string& path, std::uint64_t bytes);

/// Its message has the sizes.
struct no_room : host_fault {
    no_room(const std::string& what, const std::string& path, std::uint64_t its_bytes, const disk_space& disk);

    std::uint64_t bytes;
};

/// Throws no_room unless that much fits beside the reserve. `what`: such as "the volume models".
void require_room(const std::string& what, const std::string& path, std::uint64_t bytes);
/// The same, but a small amount may use the reserve as a log does, so that small jobs still run beside a full disk's volumes.
void require_room_for_job(const std::string& what, const std::string& path, std::uint64_t bytes);

/// Keeps others in this process from counting on the same space, until it has been filled.
class space_claim {
public:
    /// As `require_room`, but it first waits for other claims that are in its way.
    space_claim(const std::string& what, const std::string& path, std::uint64_t bytes);
    space_claim(const space_claim&) = delete;
    space_claim& operator=(const space_claim&) = delete;
    ~space_claim();

private:
    std::uint64_t m_device = 0, m_bytes = 0;
};

/// A spare file only holds space, for the time when something else has filled the disk. This gives it half the size of the reserve, if there
/// is room.
void fill_spare_file(const std::string& path);
/// Frees up to so many bytes of it. Returns false if it had none.
bool shrink_spare_file(const std::string& path, std::uint64_t bytes);

}  // namespace peerd
