// Memory that other processes write to: workers that search for work look at it in nanoseconds, where a socket costs a system call.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>

namespace covey {

/// Whoever handles what comes in such memory.
class memory_handler {
public:
    /// Handles what is there, as an event's handler does: on some thread of the pool, one call at a time. Gives the value of the word
    /// up to which everything is handled; none: this was the last call, and the memory may be gone when it returns.
    virtual std::optional<std::uint64_t> on_memory() noexcept = 0;

protected:
    ~memory_handler() = default;
};

/// A place in a pool's list of such memory. It belongs to the pool; `pool::reserve_memory` lends it out.
///
/// Who has the baton may look at it while it is `idle`, and take it; whoever took it, or lent it, has it to himself.
class alignas(64) memory_watch {
public:
    /// What is looked at: a word that changes when something new is there, and one that says that nobody looks: whoever changes the
    /// first passes a full fence, looks at the second, and if it was set, clears it and causes an event for a socket of this pool.
    struct words {
        const std::atomic<std::uint64_t>* changes = nullptr;     ///< changes when something is new
        std::atomic<std::uint32_t>* nobody_looks = nullptr;      ///< not 0: nobody looks
        const std::atomic<std::uint32_t>* writer_cpu = nullptr;  ///< optional: the writer's CPU plus one, on which a worker does not spin
        bool may_move = false;  ///< a worker on that CPU moves to a free one; for one of the two processes only
    };

private:
    friend class pool;

    /// Marked: taken, and somebody who could not look has gone to sleep meanwhile.
    enum class phase : unsigned { free, idle, taken, marked };

    /// By whom it is lent to, or by whom has the baton.
    bool is_ready() const noexcept {
        return m_is_called.load(std::memory_order_relaxed) || m_words.changes->load(std::memory_order_acquire) != m_seen;
    }
    void ask_to_ring() noexcept {
        if (m_words.nobody_looks->load(std::memory_order_relaxed) == 0) m_words.nobody_looks->store(1, std::memory_order_relaxed);
    }

    /// For who has just taken it: nobody sleeps now, so nobody need ring.
    void look_again() noexcept {
        if (m_words.nobody_looks->load(std::memory_order_relaxed) != 0) m_words.nobody_looks->store(0, std::memory_order_relaxed);
    }

    std::atomic<phase> m_phase{phase::free};
    std::atomic<bool> m_is_called{false};
    words m_words;
    std::uint64_t m_seen = 0;
    memory_handler* m_handler = nullptr;
};

}  // namespace covey
