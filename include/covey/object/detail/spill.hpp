// Where the bytes of objects lie that have no room in memory.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/sched/detail/side_request.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <vector>

namespace covey::detail {

class spill_disk;

/// A file without a name: nothing is left of it however its process ends.
struct spill_file {
    descriptor data;
    std::uint64_t end = 0;
};

/// A range of a file. It keeps the file open, because closing it is disk work too.
struct spill_extent {
    std::shared_ptr<const spill_file> file;
    std::uint64_t first = 0;
    std::uint64_t bytes = 0;
};

/// No change of a single word leaves the checksum as it is.
std::uint64_t checksum_of(bytes_view bytes) noexcept;
/// Returns a checksum for every 512 bytes. They are too many to keep in memory, so they are spilled too.
std::vector<std::uint32_t> sector_checksums(bytes_view bytes);

/// Bytes on disk, in parts that can be read one by one (see object_part), each with a checksum. The destructor does no disk work.
class spilled_bytes {
public:
    spilled_bytes(std::shared_ptr<spill_disk> disk, std::shared_ptr<const spill_file> in, std::uint64_t first, std::size_t size)
        : m_disk(std::move(disk)), m_in(std::move(in)), m_first(first), m_size(size) {}
    spilled_bytes(const spilled_bytes&) = delete;
    spilled_bytes& operator=(const spilled_bytes&) = delete;
    ~spilled_bytes();

    std::size_t size() const noexcept { return m_size; }
    /// Blocks. Throws errc::object_lost where the disk does not give back what was written.
    void read(std::size_t part, std::byte* to) const;
    /// Reads any range, and at most a KiB around it. `checksums` holds the `sector_checksums` of these bytes. Blocks, and throws as `read`.
    std::vector<std::uint8_t> read_range(std::size_t offset, std::size_t size, const spilled_bytes& checksums) const;
    /// All of it as memory that the system fills and takes back as it likes; `all` keeps the room. Blocks, and throws as `read`.
    static std::shared_ptr<const std::byte> map(std::shared_ptr<const spilled_bytes> all);

private:
    friend class spill_disk;
    void write(bytes_view all);
    void read_unchecked(std::size_t offset, std::span<std::byte> to) const;
    void check(std::size_t part, bytes_view bytes) const;

    const std::shared_ptr<spill_disk> m_disk;
    std::shared_ptr<const spill_file> m_in;
    const std::uint64_t m_first;
    const std::size_t m_size;
    std::vector<std::uint64_t> m_checksums;
    std::list<spill_extent> m_node = std::list<spill_extent>(1);  // allocated here, so that the destructor cannot fail
};

/// Thread-safe.
class spill_disk : public std::enable_shared_from_this<spill_disk>, side_request {
public:
    /// When a file has grown to this the next one is begun, so that none gets longer than file systems allow.
    static constexpr std::uint64_t file_bytes = std::uint64_t{64} << 30;

    /// `most`: bytes that may lie there; 0: none. A limit in object_budget takes precedence.
    spill_disk(std::string directory, std::uint64_t most) noexcept
        : side_request(&reclaim_all, &reclaim_all), m_directory(std::move(directory)), m_most(most) {}

    /// In COVEY_SPILL_DIR, or /var/tmp; at most COVEY_SPILL_MAX bytes, or half of what is free there at the beginning.
    static const std::shared_ptr<spill_disk>& of_process();

    /// Blocks. Throws errc::out_of_memory where there is no room.
    std::shared_ptr<const spilled_bytes> write(bytes_view all);
    std::uint64_t used() const noexcept { return m_used.load(std::memory_order_relaxed); }

private:
    friend class spilled_bytes;
    std::shared_ptr<const spill_file> place(std::size_t bytes, std::uint64_t& first);
    /// Queues extents that are no longer used, for a thread of the side pool.
    void release(std::list<spill_extent>& extents) noexcept;
    /// Returns the queued extents to the file system. Blocks.
    void reclaim() noexcept;
    static void reclaim_all(side_request& request) noexcept;

    const std::string m_directory;
    const std::uint64_t m_most;
    std::atomic<std::uint64_t> m_used{0};
    std::mutex m_mutex;
    std::shared_ptr<spill_file> m_now;

    std::mutex m_reclaim_mutex;                // held while space is being returned
    std::mutex m_released_mutex;               // never held during disk work
    std::list<spill_extent> m_released;        // emptied before each write, so the spill limit bounds it
    std::shared_ptr<spill_disk> m_reclaiming;  // this disk, while the side pool has its request
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/spill.ipp>
#endif
