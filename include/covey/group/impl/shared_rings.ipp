#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/group/detail/plan.hpp>
#include <covey/group/detail/shared_rings.hpp>
#include <covey/sched/detail/cpu_move.hpp>
#include <covey/util/assert.hpp>

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cerrno>
#include <cstring>
#include <string>
#include <string_view>
#include <system_error>

namespace covey::detail::group_ops {

inline constexpr int ring_seals = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL;

[[noreturn]] inline void throw_segment_error(const char* what, int code = errno) {
    throw std::system_error(code, std::generic_category(), what);
}

/// Rings shrink as pairs multiply, so that a segment stays within 32 MiB.
COVEY_INLINE std::size_t shared_rings::capacity_for(std::size_t members) noexcept {
    constexpr std::size_t budget = 32 << 20, max_capacity = 256 << 10;
    return std::min(max_capacity, std::bit_floor(budget / (members * (members - 1))));
}

COVEY_INLINE std::size_t shared_rings::bytes_for(std::size_t members) noexcept {
    return members * sizeof(sleep_flag) + members * (members - 1) * (sizeof(control) + capacity_for(members));
}

COVEY_INLINE std::unique_ptr<shared_rings> shared_rings::create(std::size_t members) {
    constexpr unsigned no_exec_seal = 8;  // MFD_NOEXEC_SEAL of Linux 6.3, which some systems require
    descriptor file(::memfd_create("covey-group", MFD_CLOEXEC | MFD_ALLOW_SEALING | no_exec_seal));
    if (!file) file = descriptor(::memfd_create("covey-group", MFD_CLOEXEC | MFD_ALLOW_SEALING));
    if (!file || ::fchmod(file.get(), S_IRUSR | S_IWUSR) != 0) throw_segment_error("creating the segment");
    // With the pages allocated now, a lack of memory is an error here and no signal later.
    int code = EINTR;
    for (int attempt = 0; attempt < 100 && code == EINTR; ++attempt)
        code = ::posix_fallocate(file.get(), 0, static_cast<off_t>(bytes_for(members)));
    if (code != 0) throw_segment_error("allocating the segment", code);
    if (::fcntl(file.get(), F_ADD_SEALS, ring_seals) != 0) throw_segment_error("sealing the segment");
    return std::make_unique<shared_rings>(std::move(file), members, 0);
}

COVEY_INLINE std::unique_ptr<shared_rings> shared_rings::open(std::int32_t process, segment_address address, std::size_t members,
                                                              std::size_t self) {
    // The process may have ended and its number been reused, so nothing but the announced segment is accepted.
    const std::string path = concat({"/proc/", process, "/fd/", address.descriptor});
    std::array<char, 64> name{};
    if (::readlink(path.c_str(), name.data(), name.size() - 1) < 0) throw_segment_error("finding the segment");
    if (!std::string_view(name.data()).starts_with("/memfd:covey-group")) throw_segment_error("finding the segment", ESTALE);
    descriptor file(::open(path.c_str(), O_RDWR | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
    struct stat about{};
    if (!file || ::fstat(file.get(), &about) != 0) throw_segment_error("opening the segment");
    const int seals = ::fcntl(file.get(), F_GET_SEALS);
    if (about.st_ino != address.inode || static_cast<std::size_t>(about.st_size) != bytes_for(members) || seals < 0 ||
        (seals & ring_seals) != ring_seals)
        throw_segment_error("checking the segment", ESTALE);
    auto result = std::make_unique<shared_rings>(std::move(file), members, self);
    result->close_file();
    return result;
}

COVEY_INLINE shared_rings::shared_rings(descriptor file, std::size_t members, std::size_t self)
    : m_file(std::move(file)), m_self(self), m_capacity(capacity_for(members)), m_bytes(bytes_for(members)), m_in(members), m_out(members) {
    void* const mapping = ::mmap(nullptr, m_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, m_file.get(), 0);
    if (mapping == MAP_FAILED) throw_segment_error("mapping the segment");
    static_cast<void>(::madvise(mapping, m_bytes, MADV_DONTFORK));  // a child must not keep the segment alive
    m_sleeps = static_cast<sleep_flag*>(mapping);
    auto* const controls = reinterpret_cast<control*>(m_sleeps + members);
    auto* const rings = reinterpret_cast<std::byte*>(controls + members * (members - 1));
    const auto connect = [&](ring_end& end, std::size_t from, std::size_t to) {
        const std::size_t index = from * (members - 1) + (to < from ? to : to - 1);
        end.shared = controls + index;
        end.data = rings + index * m_capacity;
    };
    for (std::size_t other = 0; other < members; ++other) {
        if (other == self) continue;
        connect(m_in[other], other, self);
        connect(m_out[other], self, other);
    }
}

COVEY_INLINE shared_rings::~shared_rings() { ::munmap(m_sleeps, m_bytes); }

COVEY_INLINE segment_address shared_rings::address() const noexcept {
    struct stat about{};
    if (::fstat(m_file.get(), &about) != 0) return {};
    return {m_file.get(), about.st_ino};
}

COVEY_INLINE std::uint32_t shared_rings::publish_cpu() noexcept {
    const std::uint32_t mark = cpu_mark();
    std::atomic<std::uint32_t>& shown = m_sleeps[m_self].cpu;
    if (shown.load(std::memory_order_relaxed) != mark) shown.store(mark, std::memory_order_relaxed);
    return mark;
}

COVEY_INLINE bool shared_rings::shares_cpu_with(std::size_t member) const noexcept {
    const std::uint32_t mark = cpu_mark();
    return mark != 0 && m_sleeps[member].cpu.load(std::memory_order_relaxed) == mark;
}

COVEY_INLINE bool shared_rings::shares_cpu() noexcept {
    const std::uint32_t mark = publish_cpu();
    std::array<std::uint32_t, topology::max_host_ranks> marks{};
    const std::size_t members = std::min(m_in.size(), marks.size());
    std::size_t first = members;
    for (std::size_t i = members; i-- > 0;) {
        marks[i] = m_sleeps[i].cpu.load(std::memory_order_relaxed);
        if (i != m_self && marks[i] == mark) first = i;
    }
    if (mark == 0 || first == members) return false;
    thread_local constinit cpu_mover mover;
    if (first > m_self || !mover.is_due(cpu_mover::clock::now()) || !cpu_mover::move_if_host_has_room(marks)) return true;
    publish_cpu();
    return false;
}

COVEY_INLINE void shared_rings::publish(ring_end& out, std::uint64_t position, const parcel_header& header) const noexcept {
    constexpr std::size_t after_stamp = stamp_at + sizeof(std::uint32_t);
    std::byte* const record = out.data + (position & (m_capacity - 1));
    const auto* const bytes = reinterpret_cast<const std::byte*>(&header);
    std::memcpy(record, bytes, stamp_at);
    std::memcpy(record + after_stamp, bytes + after_stamp, sizeof header - after_stamp);
    stamp_in(out, position).store(stamp_for(position));
}

COVEY_INLINE shared_rings::write_result shared_rings::write(std::size_t to, const parcel_header& header, std::span<const std::byte> payload,
                                                            bool asks_for_room) {
    COVEY_ASSERT(payload.size() == header.bytes && payload.size() <= max_payload());
    publish_cpu();
    ring_end& out = m_out[to];
    const std::lock_guard lock(out.mutex);
    const std::uint64_t position = out.position.load(std::memory_order_relaxed);
    const bool is_short =
        header.kind == parcel_kind::data && header.offset == 0 && header.total == payload.size() && payload.size() <= max_short_payload;
    const std::size_t size = record_bytes(is_short ? 0 : payload.size());
    const std::size_t offset = position & (m_capacity - 1);
    const std::size_t skipped = offset + size > m_capacity ? m_capacity - offset : 0;
    const std::uint64_t end = position + skipped + size;
    if (end - out.seen_read > m_capacity) {
        if (asks_for_room) out.shared->wants_room.store(1);
        out.seen_read = out.shared->read.load();
        if (end - out.seen_read > m_capacity) return write_result::full;
    }
    // An old payload may look like the next record.
    if (stamp_in(out, end).load(std::memory_order_relaxed) == stamp_for(end)) stamp_in(out, end).store(0, std::memory_order_relaxed);
    parcel_header stored = header;
    if (is_short) stored.kind = parcel_kind::short_data;
    std::byte* const into =
        is_short ? reinterpret_cast<std::byte*>(&stored) + short_payload_at : out.data + (skipped != 0 ? 0 : offset) + sizeof header;
    if (!payload.empty()) std::memcpy(into, payload.data(), payload.size());
    publish(out, position + skipped, stored);
    if (skipped != 0) publish(out, position, {.kind = parcel_kind::padding});
    out.position.store(end, std::memory_order_relaxed);
    std::atomic<std::uint32_t>& sleeps = m_sleeps[to].is_set;
    return sleeps.load() != 0 && sleeps.exchange(0) != 0 ? write_result::must_wake : write_result::written;
}

COVEY_INLINE bool shared_rings::grant(std::size_t from, std::uint64_t total) noexcept {
    control& shared = *m_in[from].shared;
    const std::lock_guard lock(m_in[from].mutex);
    if (total > shared.granted.load()) shared.granted.store(total);
    return shared.wants_room.load() != 0 && shared.wants_room.exchange(0) != 0;
}

COVEY_INLINE shared_rings::oldest::oldest(shared_rings& all, std::size_t from) : m_in(all.m_in[from]), m_lock(m_in.mutex) {
    const std::uint64_t position = m_in.position.load(std::memory_order_relaxed);
    std::size_t offset = position & (all.m_capacity - 1);
    if (!all.is_published(m_in, position)) return;
    std::memcpy(&m_header, m_in.data + offset, sizeof m_header);
    std::size_t skipped = 0;
    if (m_header.kind == parcel_kind::padding) {
        skipped = all.m_capacity - std::exchange(offset, 0);
        std::memcpy(&m_header, m_in.data, sizeof m_header);
    }
    const bool is_short = m_header.kind == parcel_kind::short_data && m_header.bytes <= max_short_payload;
    const bool is_known = is_short || m_header.kind == parcel_kind::data || m_header.kind == parcel_kind::credit;
    const std::size_t size = record_bytes(is_short ? 0 : m_header.bytes);
    if (!is_known || m_header.partner != stamp_for(position + skipped) || m_header.bytes > all.max_payload() ||
        offset + size > all.m_capacity)
        throw error(errc::bad_message, "the group's shared memory is corrupt; look for a stray write in one of this host's ranks");
    m_header.partner = 0;
    if (is_short) {
        m_header.kind = parcel_kind::data;
        m_header.offset = 0;
        m_header.total = m_header.bytes;
    }
    m_payload = m_in.data + offset + (is_short ? short_payload_at : sizeof m_header);
    m_next = position + skipped + size;
    m_returns_room = (position ^ m_next) >= all.max_payload();
}

COVEY_INLINE bool shared_rings::oldest::pop() noexcept {
    m_in.position.store(m_next, std::memory_order_relaxed);
    if (!m_returns_room) return false;
    m_in.shared->read.store(m_next);
    return m_in.shared->wants_room.load() != 0 && m_in.shared->wants_room.exchange(0) != 0;
}

}  // namespace covey::detail::group_ops
