#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/spill.hpp>
#include <covey/object/impl/checksum.hpp>
#include <covey/sched/detail/side_pool.hpp>
#include <covey/util/files.hpp>

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <string_view>
#include <utility>

namespace covey::detail {

COVEY_INLINE std::uint64_t checksum_of(bytes_view bytes) noexcept {
    return checksum_lines(bytes, [](std::size_t) {});
}

inline constexpr std::size_t spill_sector_bytes = 512;

COVEY_INLINE std::vector<std::uint32_t> sector_checksums(bytes_view bytes) {
    std::vector<std::uint32_t> sums;
    sums.reserve(bytes.size() / spill_sector_bytes + 1);
    for (std::size_t at = 0; at < bytes.size(); at += spill_sector_bytes) {
        sums.push_back(static_cast<std::uint32_t>(checksum_of(bytes.subspan(at, std::min(spill_sector_bytes, bytes.size() - at)))));
    }
    return sums;
}

/// So large are the pages of no system that this runs on: each object can be mapped, and all of its room be given back.
inline std::size_t round_to_pages(std::size_t bytes) noexcept {
    constexpr std::size_t page = std::size_t{64} << 10;
    return (bytes + page - 1) / page * page;
}

// ---- the disk

COVEY_INLINE const std::shared_ptr<spill_disk>& spill_disk::of_process() {
    static const std::shared_ptr<spill_disk> all = [] {
        const char* const directory = std::getenv("COVEY_SPILL_DIR");
        std::string in = directory != nullptr && *directory != 0 ? directory : "/var/tmp";
        std::uint64_t most = 0;
        if (struct statvfs about{}; ::statvfs(in.c_str(), &about) == 0) {
            most = std::uint64_t{about.f_bavail} * about.f_frsize / 2;
        }
        return std::make_shared<spill_disk>(std::move(in), most);
    }();
    return all;
}

inline descriptor open_nameless(const std::string& directory) {
    descriptor file(::open(directory.c_str(), O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600));
    if (file) return file;
    // Some file systems have no such files.
    std::string name = directory + "/covey-spill-XXXXXX";
    file = descriptor(::mkostemp(name.data(), O_CLOEXEC));
    if (file) ::unlink(name.c_str());
    return file;
}

[[noreturn]] inline void throw_disk_full(std::size_t bytes, std::string_view directory, std::string_view why) {
    throw error(errc::out_of_memory, concat({"object memory is full; cannot spill ", bytes, " bytes to ", directory, ": ", why,
                                             "; release objects, or check COVEY_OBJECT_MEMORY, COVEY_SPILL_DIR and COVEY_SPILL_MAX"}));
}

COVEY_INLINE std::shared_ptr<const spill_file> spill_disk::place(std::size_t bytes, std::uint64_t& first) {
    const std::lock_guard lock(m_mutex);
    if (m_now == nullptr || m_now->end >= file_bytes) {
        descriptor file = open_nameless(m_directory);
        if (!file) throw_disk_full(bytes, m_directory, std::strerror(errno));
        m_now = std::make_shared<spill_file>(spill_file{std::move(file), 0});
    }
    first = m_now->end;
    m_now->end += round_to_pages(bytes);
    return m_now;
}

COVEY_INLINE std::shared_ptr<const spilled_bytes> spill_disk::write(bytes_view all) {
    const std::uint64_t limit = object_budget::spill_max().value_or(m_most);
    reclaim();
    if (m_used.fetch_add(all.size(), std::memory_order_relaxed) + all.size() > limit) {
        m_used.fetch_sub(all.size(), std::memory_order_relaxed);
        throw_disk_full(all.size(), m_directory, concat({"the limit is ", limit, " bytes"}));
    }
    std::shared_ptr<spilled_bytes> written;
    try {
        std::uint64_t first = 0;
        std::shared_ptr<const spill_file> in = place(all.size(), first);
        written = std::make_shared<spilled_bytes>(shared_from_this(), std::move(in), first, all.size());
    } catch (...) {
        m_used.fetch_sub(all.size(), std::memory_order_relaxed);
        throw;
    }
    written->write(all);
    return written;
}

COVEY_INLINE void spill_disk::release(std::list<spill_extent>& extents) noexcept {
    const std::lock_guard lock(m_released_mutex);
    m_released.splice(m_released.end(), extents);
    if (m_reclaiming != nullptr) return;
    try {
        side_pool::of_process().submit(*this);
        m_reclaiming = shared_from_this();
    } catch (const std::exception&) {
        // There is no thread now. The next release or write tries again.
    }
}

COVEY_INLINE void spill_disk::reclaim() noexcept {
    const std::lock_guard reclaiming(m_reclaim_mutex);
    std::list<spill_extent> extents;
    {
        const std::lock_guard lock(m_released_mutex);
        extents.swap(m_released);
    }
    extents.sort([](const spill_extent& a, const spill_extent& b) { return a.first < b.first; });
    for (auto at = extents.begin(); at != extents.end();) {
        spill_extent& hole = *at++;
        for (; at != extents.end() && at->file == hole.file && at->first == hole.first + hole.bytes; ++at) hole.bytes += at->bytes;
        // On a file system without holes, the space is returned when the file is closed.
        static_cast<void>(::fallocate(hole.file->data.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(hole.first),
                                      static_cast<off_t>(hole.bytes)));
    }
}

COVEY_INLINE void spill_disk::reclaim_all(side_request& request) noexcept {
    auto& disk = static_cast<spill_disk&>(request);
    for (std::shared_ptr<spill_disk> finished; finished == nullptr;) {
        disk.reclaim();
        const std::lock_guard lock(disk.m_released_mutex);
        if (disk.m_released.empty()) finished.swap(disk.m_reclaiming);
    }
}

// ---- what lies there

COVEY_INLINE void spilled_bytes::write(bytes_view all) {
    for (std::size_t i = 0; i < object_part::count(m_size); ++i) {
        const object_part where = object_part::at(i, m_size);
        m_checksums.push_back(checksum_of(all.subspan(where.first, where.bytes)));
        if (!util::write_all(m_in->data.get(), all.subspan(where.first, where.bytes), static_cast<off_t>(m_first + where.first)))
            throw_disk_full(m_size, m_disk->m_directory, std::strerror(errno));
    }
}

[[noreturn]] inline void throw_damaged(std::string_view directory, std::string_view why) {
    throw error(errc::object_lost, concat({"an object spilled to ", directory, " cannot be read back: ", why}));
}

COVEY_INLINE void spilled_bytes::read_unchecked(std::size_t offset, std::span<std::byte> to) const {
    const std::int64_t n = util::read_all(m_in->data.get(), to, static_cast<off_t>(m_first + offset));
    if (n != std::ssize(to)) throw_damaged(m_disk->m_directory, n < 0 ? std::strerror(errno) : "the file ends too soon");
}

COVEY_INLINE void spilled_bytes::read(std::size_t part, std::byte* to) const {
    const object_part where = object_part::at(part, m_size);
    read_unchecked(where.first, {to, where.bytes});
    check(part, {to, where.bytes});
}

COVEY_INLINE std::vector<std::uint8_t> spilled_bytes::read_range(std::size_t offset, std::size_t size,
                                                                 const spilled_bytes& checksums) const {
    const std::size_t first = offset / spill_sector_bytes;
    const std::size_t end = (offset + size + spill_sector_bytes - 1) / spill_sector_bytes;
    std::vector<std::uint8_t> bytes(std::min(end * spill_sector_bytes, m_size) - first * spill_sector_bytes);
    std::vector<std::uint32_t> expected(end - first);
    read_unchecked(first * spill_sector_bytes, std::as_writable_bytes(std::span(bytes)));
    checksums.read_unchecked(first * sizeof(std::uint32_t), std::as_writable_bytes(std::span(expected)));
    if (sector_checksums(std::as_bytes(std::span(bytes))) != expected) throw_damaged(m_disk->m_directory, "checksum mismatch");
    bytes.erase(bytes.begin(), bytes.begin() + static_cast<std::ptrdiff_t>(offset % spill_sector_bytes));
    bytes.resize(size);
    return bytes;
}

COVEY_INLINE void spilled_bytes::check(std::size_t part, bytes_view bytes) const {
    if (checksum_of(bytes) != m_checksums[part]) throw_damaged(m_disk->m_directory, "checksum mismatch");
}

COVEY_INLINE std::shared_ptr<const std::byte> spilled_bytes::map(std::shared_ptr<const spilled_bytes> all) {
    void* const at = ::mmap(nullptr, all->m_size, PROT_READ, MAP_PRIVATE, all->m_in->data.get(), static_cast<off_t>(all->m_first));
    if (at == MAP_FAILED) throw error(errc::out_of_memory, concat({"an object on disk cannot be mapped: ", std::strerror(errno)}));
    const auto* const data = static_cast<const std::byte*>(at);
    std::shared_ptr<const std::byte> mapped(data, [all](const std::byte* p) { ::munmap(const_cast<std::byte*>(p), all->m_size); });
    for (std::size_t i = 0; i < object_part::count(all->m_size); ++i) {
        const object_part where = object_part::at(i, all->m_size);
        all->check(i, {data + where.first, where.bytes});
    }
    return mapped;
}

COVEY_INLINE spilled_bytes::~spilled_bytes() {
    m_node.front() = {std::move(m_in), m_first, round_to_pages(m_size)};
    m_disk->release(m_node);
    m_disk->m_used.fetch_sub(m_size, std::memory_order_relaxed);
}

}  // namespace covey::detail
