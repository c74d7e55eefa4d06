// Pushed calls, which go to a peer that has not asked for them. It confirms each one on arrival, so that the caller can tell a peer that
// runs a long call from one that has stopped.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/channel.hpp>

namespace covey {

COVEY_INLINE void call_channel::confirm_arrival(const wire::frame_header& call, wire::push_kind kind) {
    const wire::frame_header h{
        .kind = wire::frame_kind::credit, .flags = wire::call_arrived, .slot = call.slot, .generation = call.generation};
    if (kind == wire::push_kind::prompt || m_link.congested()) {
        send_answer(h, {});
    } else {
        m_link.send_lazily(h);
    }
}

COVEY_INLINE void call_channel::on_arrival_confirmed(const wire::frame_header& h) {
    const std::lock_guard lock(m_mutex);
    if (is_out(h)) end_unconfirmed(h.slot);  // otherwise an urgent reply has overtaken it
}

COVEY_INLINE void call_channel::end_unconfirmed(std::uint32_t index) noexcept {
    if (!std::exchange(m_slots[index].is_unconfirmed, false)) return;
    --m_unconfirmed;
    m_is_silent = false;
}

COVEY_INLINE std::size_t call_channel::slots_for_pushes() const noexcept {
    {
        const std::lock_guard lock(m_mutex);
        if (m_closed || m_is_silent) return 0;
    }
    return m_link.congested() ? 0 : free_slots();
}

COVEY_INLINE bool call_channel::check_pushes(unsigned max_prompt, unsigned max_others) noexcept {
    constexpr std::size_t bytes_per_check = std::size_t{64} << 10;  // a large call needs time to arrive
    bool is_waiting = false;
    for (std::uint32_t index = 0;; ++index) {
        std::unique_lock lock(m_mutex);
        while (m_unconfirmed != 0 && index < m_slots.size() && !(m_slots[index].is_unconfirmed && m_slots[index].call != nullptr)) ++index;
        if (m_unconfirmed == 0 || index >= m_slots.size()) return is_waiting;
        outgoing_call& call = *m_slots[index].call;
        const bool is_sent = call.m_phase.load(std::memory_order_acquire) == outgoing_call::phase::sent;
        const unsigned limit = call.m_push->kind == wire::push_kind::prompt ? max_prompt : max_others;
        if (!is_sent || (++call.m_push->checks <= limit + call.m_bytes_out / bytes_per_check && !m_is_silent)) {
            is_waiting = true;
            continue;
        }
        if (call.m_push->guard != nullptr && !call.m_push->guard->try_revoke()) {
            end_unconfirmed(index);  // it has asked for a permit, so it has arrived
            continue;
        }
        call.m_phase.store(outgoing_call::phase::done, std::memory_order_relaxed);
        call.m_push->was_declined = m_is_silent = true;
        abandon(call);
        const std::uint32_t generation = m_slots[index].generation;
        lock.unlock();
        take_back(call);
        send_cancel(index, generation);
        call.give_up(detail::caught([this] { throw detail::call_withdrawn(m_link.peer()); }));
    }
}

}  // namespace covey
