#pragma once

#include <covey/call/detail/item_queue.hpp>

#include <cstring>
#include <mutex>
#include <utility>

namespace covey::detail {

COVEY_INLINE item_queue::taken item_queue::push(const wire::frame_header& h, bytes_view body, const stream_path& path, woken_list& woken) {
    const std::lock_guard arriving(m_arriving_mutex);
    {
        const std::lock_guard lock(m_lock);
        if (m_ended) return taken::ended;
        if (!m_window.arrived(body.size())) return taken::no_credit;
        m_path = path;
        m_slot = h.slot;
        m_generation = h.generation;
    }
    const std::size_t size = body.size();
    m_arriving.prepare(sizeof size + body.size());  // so that it is appended as a whole or not at all
    m_arriving.append(&size, sizeof size);
    m_arriving.append(body);
    const std::lock_guard lock(m_lock);
    m_has_arrived = true;
    woken.add_all(m_waiters);
    return taken::good;
}

COVEY_INLINE std::optional<bytes_view> item_queue::front() {
    if (m_reading.empty()) {
        const std::lock_guard arriving(m_arriving_mutex);
        const std::lock_guard lock(m_lock);
        m_has_arrived = false;
        m_reading.swap(m_arriving);
        if (m_reading.empty()) {
            // Given away, so that who reads what it says is the last to hold it.
            if (m_why) std::rethrow_exception(std::exchange(m_why, nullptr));
            return std::nullopt;
        }
    }
    std::size_t size = 0;
    std::memcpy(&size, m_reading.data(), sizeof size);
    return m_reading.view().subspan(sizeof size, size);
}

COVEY_INLINE item_queue::grant item_queue::consumed() {
    std::size_t size = 0;
    std::memcpy(&size, m_reading.data(), sizeof size);
    m_reading.consume(sizeof size + size);
    m_reading.shrink(4 * m_window.size().bytes);  // frees the memory of a large item; only the reader changes that size
    const std::lock_guard lock(m_lock);
    stream_credit again = m_window.consumed(size);
    if (m_ended) again = {};
    if (again.items != 0 && m_path.round_trip != duration::zero()) {
        const time_point now = m_path.clock->now(), before = std::exchange(m_renewed_at, now);
        if (before != never && now - before < 2 * m_path.round_trip) again = m_window.widen(again, m_path.max_window);
    }
    return {again, m_slot, m_generation};
}

COVEY_INLINE bool item_queue::has_ended() const noexcept {
    const std::lock_guard lock(m_lock);
    return m_ended;
}

COVEY_INLINE bool item_queue::end(std::exception_ptr why, woken_list& woken) noexcept {
    const std::lock_guard lock(m_lock);
    if (std::exchange(m_ended, true)) return false;
    m_why = std::move(why);
    woken.add_all(m_waiters);
    return true;
}

}  // namespace covey::detail
