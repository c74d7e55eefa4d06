// How many calls a peer serves at the moment.
#pragma once

#include <covey/core/time.hpp>

#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <mutex>

namespace covey::detail {

/// Thread-safe.
class serving_count {
public:
    /// After `wait_none` has begun this also sees what happened before that.
    void begin() noexcept { m_count.fetch_add(1, std::memory_order_acquire); }
    /// The caller touches nothing of this afterwards: who waited for it may have destroyed it.
    void end() noexcept {
        std::size_t before = m_count.load(std::memory_order_relaxed);
        do {
            if (before == (waited_for | 1)) return end_last();
        } while (!m_count.compare_exchange_weak(before, before - 1, std::memory_order_release, std::memory_order_relaxed));
    }
    std::size_t now() const noexcept { return m_count.load(std::memory_order_relaxed) & ~waited_for; }
    /// Blocks until there is none; false: there were some after `limit`. After true this may be destroyed, if no more begin.
    bool wait_none(duration limit) {
        std::unique_lock lock(m_mutex);
        m_count.fetch_or(waited_for, std::memory_order_release);
        return m_none.wait_for(lock, for_system_wait(limit), [this] { return m_count.load(std::memory_order_acquire) == waited_for; });
    }

private:
    /// The highest bit of the count: somebody waits, or has waited.
    static constexpr std::size_t waited_for = ~(~std::size_t{0} >> 1);

    /// Under the lock, so that who waits sees the zero only when this is through with it.
    void end_last() noexcept {
        const std::lock_guard lock(m_mutex);
        if (m_count.fetch_sub(1, std::memory_order_release) == (waited_for | 1)) m_none.notify_all();
    }

    std::atomic<std::size_t> m_count{0};
    std::mutex m_mutex;
    std::condition_variable m_none;
};

}  // namespace covey::detail
