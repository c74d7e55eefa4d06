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
/// A *record* is a parcel's header and payload, in whole cache lines. A *stamp* in the header, which follows from the record's position,
/// publishes it. So a small parcel crosses between the cores as the one line that its reader polls.
///
/// A member that is about to sleep sets a flag and then looks once more. The member that changes a ring looks at the flag afterwards,
/// clears it and must then wake the sleeper by other means. All four accesses are sequentially consistent, so one side sees the other.
class shared_rings {
    struct control {
        alignas(128) std::atomic<std::uint64_t> read;
        std::atomic<std::uint32_t> wants_room, wants_drain;
        std::atomic<std::uint64_t> granted;  // for messages; see inbox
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

    /// Asks the reader to empty the ring although no operation of its own reads it. Returns true if it must be woken for that.
    [[nodiscard]] bool ask_to_drain(std::size_t to) noexcept { return m_out[to].shared->wants_drain.exchange(1) == 0; }
    bool take_drain_request(std::size_t from) noexcept {
        return m_in[from].shared->wants_drain.load() != 0 && m_in[from].shared->wants_drain.exchange(0) != 0;
    }

    /// Raises the total that a writer of messages was granted. Returns true if it must be woken.
    [[nodiscard]] bool grant(std::size_t from, std::uint64_t total) noexcept;
    /// `asks_for_more`: the next grant is to wake this member.
    std::uint64_t granted_by(std::size_t to, bool asks_for_more) noexcept {
        if (asks_for_more) m_out[to].shared->wants_room.store(1);
        return m_out[to].shared->granted.load();
    }

    bool has_parcel(std::size_t from) const noexcept { return is_published(m_in[from], read_from(from)); }
    /// Returns how many bytes this member has read from that one's ring.
    std::uint64_t read_from(std::size_t from) const noexcept { return m_in[from].position.load(std::memory_order_relaxed); }
    std::size_t capacity() const noexcept { return m_capacity; }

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
    /// The stamp takes the place of `partner`, which a ring implies. A whole transfer that is as short as `offset` and `total` takes theirs.
    static constexpr std::size_t stamp_at = offsetof(parcel_header, partner), short_payload_at = offsetof(parcel_header, offset);
    static constexpr std::size_t max_short_payload = sizeof(parcel_header) - short_payload_at;

    static std::uint32_t stamp_for(std::uint64_t position) noexcept { return static_cast<std::uint32_t>(position / 32 + 1); }
    std::atomic_ref<std::uint32_t> stamp_in(const ring_end& ring, std::uint64_t position) const noexcept {
        return std::atomic_ref(*reinterpret_cast<std::uint32_t*>(ring.data + (position & (m_capacity - 1)) + stamp_at));
    }
    bool is_published(const ring_end& ring, std::uint64_t position) const noexcept {
        return stamp_in(ring, position).load() == stamp_for(position);
    }
    void publish(ring_end& out, std::uint64_t position, const parcel_header& header) const noexcept;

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
