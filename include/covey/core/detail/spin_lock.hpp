// A lock that is held for a few instructions.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/detail/yield.hpp>

#include <atomic>

namespace covey::detail {

/// A lock for a few instructions: uncontended it costs one exchange and one store, less than half of a std::mutex (2.4 ns
/// against 6.1 where it was measured). Whoever holds it neither calls out nor suspends.
class spin_lock {
public:
    void lock() noexcept {
        if (m_locked.exchange(true, std::memory_order_acquire)) [[unlikely]]
            contend();
    }
    bool try_lock() noexcept { return !m_locked.exchange(true, std::memory_order_acquire); }
    void unlock() noexcept { m_locked.store(false, std::memory_order_release); }

private:
    /// The holder needs some ten nanoseconds. One that is seen to take longer has lost its processor, and gets ours.
    static constexpr unsigned looks_before_yield = 64;

    COVEY_NOINLINE void contend() noexcept {
        do {
            for (unsigned looks = 0; m_locked.load(std::memory_order_relaxed); ++looks) {
                if (looks < looks_before_yield) {
                    pause();
                } else {
                    yield_thread();
                }
            }
        } while (m_locked.exchange(true, std::memory_order_acquire));
    }
    static void pause() noexcept {
#if defined(__x86_64__)
        __builtin_ia32_pause();
#endif
    }

    std::atomic<bool> m_locked{false};
};

}  // namespace covey::detail
