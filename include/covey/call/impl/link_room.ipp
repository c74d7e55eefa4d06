#pragma once

#include <covey/call/detail/link_room.hpp>

#include <mutex>

namespace covey::detail {

COVEY_INLINE bool link_room::watch() {
    {
        const std::lock_guard lock(m_lock);
        if (std::exchange(m_is_watched, true)) return true;
    }
    try {
        m_self = {m_link.shared_from_this(), m_records};
        if (m_link.wait_writable(handle(), m_link.control())) return true;
    } catch (...) {
        there_is_room();
        throw;
    }
    there_is_room();
    return false;
}

COVEY_INLINE void link_room::there_is_room() noexcept {
    const kept_link keep = std::move(m_self);
    woken_list woken;
    {
        const std::lock_guard lock(m_lock);
        m_is_watched = false;
        woken.add_all(m_waiters);
    }
    woken.wake();
}

COVEY_INLINE void link_room::wake() noexcept {
    woken_list woken;
    {
        const std::lock_guard lock(m_lock);
        woken.add_all(m_waiters);
    }
    woken.wake();
}

}  // namespace covey::detail
