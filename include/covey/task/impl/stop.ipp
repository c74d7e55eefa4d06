#pragma once

#include <covey/task/stop.hpp>

namespace covey {

COVEY_INLINE bool stop_source::add(detail::stop_callback_base& callback) noexcept {
    detail::observed_stop_source::announce_wait(get_token());
    // Several threads may add their first callbacks at once: one links. The others need not wait, for the link, once
    // made, finds their callbacks in the list.
    for (stop_source* s = this; s->m_parent.stop_possible() && !s->m_linked.exchange(true, std::memory_order_acq_rel);) {
        stop_source* const parent = s->m_parent.m_source;
        ::new (static_cast<void*>(&s->m_link)) link(*s);
        if (!parent->add_here(s->m_link)) {
            s->m_link.m_done.store(true, std::memory_order_relaxed);
            s->request_stop();
        }
        s = parent;
        detail::observed_stop_source::announce_wait(s->get_token());
    }
    return add_here(callback);
}

COVEY_INLINE bool stop_source::add_here(detail::stop_callback_base& callback) noexcept {
    lock();
    const bool added = !m_requested.load(std::memory_order_relaxed);
    if (added) {
        callback.m_next = m_callbacks;
        callback.m_previous = &m_callbacks;
        if (m_callbacks) m_callbacks->m_previous = &callback.m_next;
        m_callbacks = &callback;
    }
    unlock();
    return added;
}

COVEY_INLINE void stop_source::remove(detail::stop_callback_base& callback) noexcept {
    lock();
    if (callback.m_previous != nullptr) {
        unlink(callback);
        unlock();
        return;
    }
    const bool by_this_thread = m_notifier == &detail::this_thread_state();
    unlock();
    // It was taken out to be run. Either it destroys itself from inside, or it runs elsewhere and must be waited for.
    if (by_this_thread) {
        if (callback.m_destroyed) *callback.m_destroyed = true;
    } else {
        while (!callback.m_done.load(std::memory_order_acquire)) detail::yield_thread();
    }
}

}  // namespace covey
