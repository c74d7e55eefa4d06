#pragma once

#include <covey/task/deque.hpp>

namespace covey {

COVEY_NOINLINE COVEY_INLINE void work_deque::make_room() {
    if (m_bottom.load(std::memory_order_relaxed) < m_full) return;
    const locked guard(*this);
    grow();
}

COVEY_NOINLINE COVEY_INLINE bool work_deque::share() noexcept {
    const std::int64_t bottom = m_bottom.load(std::memory_order_relaxed);
    if (m_split.load(std::memory_order_relaxed) < bottom) {
        const locked guard(*this);
        const std::int64_t split = m_split.load(std::memory_order_relaxed);
        if (split < bottom) m_split.store(split + (bottom - split + 1) / 2, std::memory_order_relaxed);
    }
    return has_public();
}

COVEY_NOINLINE COVEY_INLINE std::coroutine_handle<> work_deque::pop_public(std::int64_t bottom) noexcept {
    if (m_top.load(std::memory_order_relaxed) > bottom) {
        m_bottom.store(bottom + 1, std::memory_order_release);  // nothing there, and nobody else raises the bottom
        return nullptr;
    }
    const locked guard(*this);
    const std::int64_t top = m_top.load(std::memory_order_relaxed);
    if (top > bottom) {
        m_bottom.store(bottom + 1, std::memory_order_release);
        return nullptr;
    }
    // The newer half of what nobody has stolen is private again.
    if (m_split.load(std::memory_order_relaxed) != everything) m_split.store(top + (bottom - top) / 2, std::memory_order_relaxed);
    return std::coroutine_handle<>::from_address(slot(bottom));
}

COVEY_INLINE void work_deque::grow() {
    const std::int64_t top = m_top.load(std::memory_order_relaxed);
    const std::int64_t bottom = m_bottom.load(std::memory_order_relaxed);
    if (m_mask < 0 || bottom - top > m_mask) {
        const std::int64_t size = m_mask < 0 ? 256 : 2 * (m_mask + 1);
        std::vector<void*> larger(static_cast<std::size_t>(size));
        for (std::int64_t i = top; i < bottom; ++i) larger[static_cast<std::size_t>(i & (size - 1))] = slot(i);
        m_array.swap(larger);
        m_slots = m_array.data();
        m_mask = size - 1;
    }
    std::int64_t limit = std::exchange(m_full, top + m_mask + 1);
    m_limit.compare_exchange_strong(limit, m_full, std::memory_order_relaxed);  // unless somebody has asked for work
}

}  // namespace covey
