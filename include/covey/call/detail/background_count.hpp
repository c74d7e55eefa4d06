// How many background tasks a peer's services run.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <utility>

namespace covey::detail {

/// A peer service. The peer waits for these tasks as for calls, but they mostly sleep, and so are no load. Thread-safe.
class background_count {
public:
    /// Counts one task during its lifetime.
    class entry {
    public:
        explicit entry(std::shared_ptr<background_count> of) noexcept : m_of(std::move(of)) {
            m_of->m_tasks.fetch_add(1, std::memory_order_relaxed);
        }
        entry(const entry&) = delete;
        entry& operator=(const entry&) = delete;
        ~entry() { m_of->m_tasks.fetch_sub(1, std::memory_order_relaxed); }

    private:
        std::shared_ptr<background_count> m_of;
    };

    std::size_t now() const noexcept { return m_tasks.load(std::memory_order_relaxed); }

private:
    std::atomic<std::size_t> m_tasks{0};
};

}  // namespace covey::detail
