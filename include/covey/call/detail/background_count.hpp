// How many background tasks a peer's services run.
#pragma once

#include <atomic>
#include <cstddef>

namespace covey::detail {

/// A peer service. The peer waits for these tasks as for calls, but they mostly sleep, and so are no load. Thread-safe.
class background_count {
public:
    void begin() noexcept { m_tasks.fetch_add(1, std::memory_order_relaxed); }
    void end() noexcept { m_tasks.fetch_sub(1, std::memory_order_relaxed); }

    std::size_t now() const noexcept { return m_tasks.load(std::memory_order_relaxed); }

private:
    std::atomic<std::size_t> m_tasks{0};
};

}  // namespace covey::detail
