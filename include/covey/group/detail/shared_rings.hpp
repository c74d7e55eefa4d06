// The shared-memory segment of a host's ranks: one ring of parcels for each ordered pair.
#pragma once

#include <covey/core/detail/descriptor.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/group/detail/parcel.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <span>
#include <vector>

namespace covey::detail::group_ops {

/// What another process of the same user needs to open a segment through /proc.
struct segment_address {
    std::int64_t descriptor = -1;  ///< negative: there is no segment
    std::uint64_t inode = 0;
    std::int64_t process = 0;  ///< as it knows itself
};

/// One member's view of the segment. Members are numbered from 0. The memory is an anonymous file that only its user may open, and
/// ends with its last mapping. Thread-safe.
///
/// A member that is about to sleep sets a flag and then looks once more. The member that changes a ring looks at the flag afterwards,
/// clears it and must then wake the sleeper by other means. All four accesses are sequentially consistent, so one side sees the other.
class shared_rings {
    struct control {
        alignas(128) std::atomic<std::uint64_t> written;
        alignas(128) std::atomic<std::uint64_t> read;
        std::atomic<std::uint32_t> wants_room;
    };
    struct alignas(128) sleep_flag {
        std::atomic<std::uint32_t> is_set;
        std::atomic<std::uint32_t> cpu;  // the cpu_mark of that member when it last wrote or waited
    };
    /// This member's end of a ring. Its own position is private, and the other's is validated.
    struct ring_end {
        spin_lock mutex;
        control* shared = nullptr;
        std::byte* data = nullptr;
        std::atomic<std::uint64_t> position{0};
        std::uint64_t seen_read = 0;  // at the writer
    };

public:
    /// Makes a segment, as member 0. Throws std::system_error.
    static std::unique_ptr<shared_rings> create(std::size_t members);
    /// Maps the segment of another process. Throws std::system_error.
    static std::unique_ptr<shared_rings> open(std::int32_t process, segment_address address, std::size_t members, std::size_t self);

    /// Use `create` or `open`.
    shared_rings(descriptor file, std::size_t members, std::size_t self);
    shared_rings(const shared_rings&) = delete;
    shared_rings& operator=(const shared_rings&) = delete;
    ~shared_rings();

    segment_address address() const noexcept;
    /// After this no further process can open the segment.
    void close_file() noexcept { m_file.reset(); }
    /// The largest payload of a parcel.
    std::size_t max_payload() const noexcept { return m_capacity / 8; }

    enum class write_result : std::uint8_t { full, written, must_wake };
    /// `asks_for_room`: if the ring is full, its reader is to wake this member.
    write_result write(std::size_t to, const parcel_header& header, std::span<const std::byte> payload, bool asks_for_room);

    bool has_parcel(std::size_t from) const noexcept {
        const ring_end& in = m_in[from];
        const std::uint64_t position = in.position.load(std::memory_order_relaxed);
        // A small parcel then crosses between the cores together with the new position, and not after it.
        __builtin_prefetch(in.data + (position & (m_capacity - 1)));
        __builtin_prefetch(in.data + ((position + sizeof(parcel_header)) & (m_capacity - 1)));
        return in.shared->written.load() != position;
    }

    /// Exclusive access to the oldest parcel from one member, in place. Throws errc::bad_message if the ring is corrupt.
    class oldest {
    public:
        oldest(shared_rings& all, std::size_t from);

        explicit operator bool() const noexcept { return m_payload != nullptr; }
        const parcel_header& header() const noexcept { return m_header; }
        std::span<const std::byte> payload() const noexcept { return {m_payload, m_header.bytes}; }
        /// Removes the parcel. Room is returned to the writer an eighth of the ring at a time. Returns true if the writer must be woken.
        [[nodiscard]] bool pop() noexcept;

    private:
        ring_end& m_in;
        std::lock_guard<spin_lock> m_lock;
        parcel_header m_header;
        const std::byte* m_payload = nullptr;
        std::uint64_t m_next = 0;
        bool m_returns_room = false;
    };

    std::size_t members() const noexcept { return m_in.size(); }
    /// Returns true if that member last ran on the calling thread's CPU, so that it cannot run while this one polls.
    bool shares_cpu_with(std::size_t member) const noexcept;
    /// Returns true if any member does. Of the members on one CPU, all but the first move to a free one where they can.
    bool shares_cpu() noexcept;

    /// Asks the next writer to wake this member.
    void announce_sleep() noexcept { m_sleeps[m_self].is_set.store(1); }

private:
    std::uint32_t publish_cpu() noexcept;
    static std::size_t capacity_for(std::size_t members) noexcept;
    static std::size_t bytes_for(std::size_t members) noexcept;
    static std::size_t record_bytes(std::size_t payload) noexcept {
        return (2 * sizeof(parcel_header) + payload - 1) & ~(sizeof(parcel_header) - 1);
    }

    descriptor m_file;
    const std::size_t m_self, m_capacity, m_bytes;
    std::vector<ring_end> m_in, m_out;
    sleep_flag* m_sleeps = nullptr;  // the beginning of the mapping
};

}  // namespace covey::detail::group_ops

#ifndef COVEY_COMPILED
#include <covey/group/impl/shared_rings.ipp>
#endif
