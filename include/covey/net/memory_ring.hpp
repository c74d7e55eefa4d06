// Bytes from one process to another through memory that both have mapped.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/sched/detail/cpu_mark.hpp>
#include <covey/task/deque.hpp>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>

namespace covey::net {

/// What the two ends of a ring tell each other: how many bytes have gone through it, and who is to be woken. Each word is written by one
/// side as a rule and has a cache line of its own.
struct ring_words {
    alignas(64) std::atomic<std::uint64_t> written{0};       ///< bytes so far, by the writing side
    std::atomic<std::uint32_t> writer_cpu{0};                ///< where that last ran, plus one; 0: unknown
    alignas(64) std::atomic<std::uint64_t> read{0};          ///< bytes so far, by the reading side
    alignas(64) std::atomic<std::uint32_t> nobody_reads{0};  ///< the reading side sleeps: ring when something is written
    alignas(64) std::atomic<std::uint32_t> room_wanted{0};   ///< the writing side waits: ring when half of the ring is free
};
static_assert(std::atomic<std::uint64_t>::is_always_lock_free && std::atomic<std::uint32_t>::is_always_lock_free);

namespace detail {

/// In memory the other side may write anything at any time, so both ends keep their own place to themselves, read each of the other's words
/// once, and check it. ThreadSanitizer does not see that two mappings are one memory: there a fence stands for it.
class ring_end {
public:
    /// The size of `bytes` is a power of two.
    ring_end(ring_words& words, std::span<std::byte> bytes) noexcept : m_words(words), m_bytes(bytes) {}
    /// The other side wrote what cannot be. Nothing goes through this end any more.
    bool is_broken() const noexcept { return m_is_broken.load(std::memory_order_relaxed); }

protected:
    static void fence_for_tsan() noexcept {
#if COVEY_TSAN
        full_fence();
#endif
    }
    /// True for one caller after the other side has set the word.
    static bool take(std::atomic<std::uint32_t>& word) noexcept {
        return word.load(std::memory_order_relaxed) != 0 && word.exchange(0, std::memory_order_relaxed) != 0;
    }

    ring_words& m_words;
    const std::span<std::byte> m_bytes;
    std::uint64_t m_place = 0;  // bytes that went through this end
    std::atomic<bool> m_is_broken{false};
};

}  // namespace detail

/// Bytes written at a time before the other side is told, so that both copy at once.
inline constexpr std::size_t ring_step_bytes = std::size_t{32} * 1024;

/// The writing end. For one thread at a time.
class ring_writer : public detail::ring_end {
public:
    using ring_end::ring_end;

    /// What became of a write.
    struct outcome {
        std::size_t bytes = 0;    ///< taken; all, unless there was no room: then the other side rings when there is
        bool is_to_ring = false;  ///< the other side sleeps
    };
    /// Writes what there is room for, of both one after the other.
    outcome write(bytes_view first, bytes_view second) noexcept {
        outcome result;
        const std::size_t all = first.size() + second.size();
        while (result.bytes < all && !is_broken()) {
            if (room() == 0 && !find_room()) {
                if (m_has_seen_room) m_is_broken.store(true, std::memory_order_relaxed);
                break;
            }
            m_has_seen_room = false;
            std::size_t n = std::min(room(), ring_step_bytes);
            for (bytes_view* const part : {&first, &second}) {
                const std::size_t taken = std::min(n, part->size());
                put(part->first(taken));
                *part = part->subspan(taken);
                n -= taken;
                result.bytes += taken;
            }
            fence_for_tsan();
            m_words.writer_cpu.store(covey::detail::cpu_mark(), std::memory_order_relaxed);
            m_words.written.store(m_place, std::memory_order_release);
            full_fence();
            if (take(m_words.nobody_reads)) result.is_to_ring = true;
        }
        return result;
    }
    /// Half of the ring is free: for who was rung for, perhaps for another reason. For any thread.
    bool has_room() const noexcept {
        return m_words.written.load(std::memory_order_relaxed) - m_words.read.load(std::memory_order_relaxed) <= m_bytes.size() / 2;
    }
    /// For who writes, when not all was taken: true: write on, there is room already. If there is none then, the words say what cannot be.
    bool may_go_on() noexcept { return m_has_seen_room = has_room(); }

private:
    std::size_t room() const noexcept { return m_bytes.size() - static_cast<std::size_t>(m_place - m_read); }
    /// Looks how far the other side has come; if it has not, asks it to ring.
    bool find_room() noexcept {
        if (look()) return true;
        m_words.room_wanted.store(1, std::memory_order_relaxed);
        full_fence();
        // It rings when half is free, so with less there is nothing to be missed.
        return look() && room() >= m_bytes.size() / 2;
    }
    bool look() noexcept {
        const std::uint64_t read = m_words.read.load(std::memory_order_acquire);
        fence_for_tsan();
        if (read - m_read > m_place - m_read) {
            m_is_broken.store(true, std::memory_order_relaxed);
            return false;
        }
        m_read = read;
        return room() != 0;
    }
    void put(bytes_view source) noexcept {
        const std::size_t at = static_cast<std::size_t>(m_place) & (m_bytes.size() - 1);
        const std::size_t front = std::min(source.size(), m_bytes.size() - at);
        if (front != 0) std::memcpy(m_bytes.data() + at, source.data(), front);
        if (front != source.size()) std::memcpy(m_bytes.data(), source.data() + front, source.size() - front);
        m_place += source.size();
    }

    std::uint64_t m_read = 0;      // what the other side had read when it was last looked at
    bool m_has_seen_room = false;  // and has not written since
};

/// The reading end. For one thread at a time.
class ring_reader : public detail::ring_end {
public:
    using ring_end::ring_end;

    /// How many bytes were read so far.
    std::uint64_t place() const noexcept { return m_place; }
    /// Bytes that can be read now.
    std::size_t available() noexcept {
        const std::uint64_t n = m_words.written.load(std::memory_order_acquire) - m_place;
        fence_for_tsan();
        if (n <= m_bytes.size()) return static_cast<std::size_t>(n);
        m_is_broken.store(true, std::memory_order_relaxed);
        return 0;
    }
    /// Copies so many, of which there must be as many. True: the other side waits for room, and has to be rung for.
    bool read(std::span<std::byte> into) noexcept {
        const std::size_t at = static_cast<std::size_t>(m_place) & (m_bytes.size() - 1);
        const std::size_t front = std::min(into.size(), m_bytes.size() - at);
        std::memcpy(into.data(), m_bytes.data() + at, front);
        if (front != into.size()) std::memcpy(into.data() + front, m_bytes.data(), into.size() - front);
        m_place += into.size();
        fence_for_tsan();
        m_words.read.store(m_place, std::memory_order_release);
        full_fence();
        if (m_words.room_wanted.load(std::memory_order_relaxed) == 0) return false;
        const std::uint64_t left = m_words.written.load(std::memory_order_relaxed) - m_place;
        return left <= m_bytes.size() / 2 && take(m_words.room_wanted);
    }
};

}  // namespace covey::net
