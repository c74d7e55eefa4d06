// Memory that other processes write to, as a source of events beside the kernel.
#pragma once

#include <covey/core/detail/process_limits.hpp>
#include <covey/sched/impl/pool_state.hpp>

#include <asio/post.hpp>

namespace covey {

// It is looked at by whoever has the baton, as the reactor is. Before that worker sleeps it says in the memory that nobody looks, passes
// a fence, and looks once more; who writes there writes, passes a fence, and looks whether anybody does, and if not, rings: that is a
// byte on a socket, which the reactor waits for.
//
// While a worker handles what one of them brought, somebody else may take the baton and go to sleep. He cannot touch that memory, which may
// end at any moment, so he marks its place. Its handler's worker sees that when it is through, and does it for him: it takes the mark
// away, says that nobody looks, passes a fence, and looks once more. Then it gives the place back, and calls him if there is something or a
// new mark. tests/sched/model_memory.cpp explores all interleavings, and shows that it breaks where any of these steps is left out.

COVEY_INLINE memory_watch* pool::state::changed_memory() noexcept {
    const unsigned n = memories_used.load(std::memory_order_acquire);
    for (unsigned i = 0; i < n; ++i) {
        const unsigned at = memory_turn + i < n ? memory_turn + i : memory_turn + i - n;
        memory_watch& place = memories[at];
        if (place.m_phase.load(std::memory_order_acquire) != memory_watch::phase::idle || !place.is_ready()) continue;
        memory_turn = at;
        return &place;
    }
    return nullptr;
}

COVEY_INLINE bool pool::state::blocks_partner(worker& self) noexcept {
    const std::uint32_t mark = std::exchange(self.partner_cpu, 0);
    if (mark == 0 || mark != detail::cpu_mark()) return false;
    return !(self.may_leave_partner && self.mover.is_due(detail::cpu_mover::clock::now()) &&
             detail::cpu_mover::move_if_host_has_room({&mark, 1}));
}

COVEY_INLINE bool pool::state::glance_at_memory(worker& self) noexcept {
    if (memories_used.load(std::memory_order_relaxed) == 0 || !take_baton(self)) return false;
    if (changed_memory() != nullptr) return true;
    release_baton(self);
    return false;
}

COVEY_INLINE bool pool::state::run_memory_event() noexcept {
    memory_watch* const place = changed_memory();
    if (place == nullptr) return false;
    memory_turn = memory_turn + 1 < memories_used.load(std::memory_order_relaxed) ? memory_turn + 1 : 0;
    place->m_phase.store(memory_watch::phase::taken, std::memory_order_relaxed);  // for the next who has the baton
    place->m_is_called.store(false, std::memory_order_relaxed);
    place->look_again();
    if (worker* const self = this_worker(); self != nullptr && place->m_words.writer_cpu != nullptr) {
        self->partner_cpu = place->m_words.writer_cpu->load(std::memory_order_relaxed);
        self->may_leave_partner = place->m_words.may_move;
    }
    on_event();
    if (const std::optional<std::uint64_t> seen = place->m_handler->on_memory()) {
        place->m_seen = *seen;
        release_memory(*place);
    } else {
        free_memory(*place);
    }
    return true;
}

COVEY_INLINE bool pool::state::leave_memory() noexcept {
    using phase = memory_watch::phase;
    const unsigned n = memories_used.load(std::memory_order_acquire);
    if (n == 0) return false;
    for (unsigned i = 0; i < n; ++i) {
        memory_watch& place = memories[i];
        phase now = place.m_phase.load(std::memory_order_seq_cst);
        if (now == phase::taken && place.m_phase.compare_exchange_strong(now, phase::marked, std::memory_order_seq_cst)) continue;
        if (now == phase::idle) place.ask_to_ring();
    }
    full_fence();
    return changed_memory() != nullptr;
}

COVEY_INLINE void pool::state::release_memory(memory_watch& place) noexcept {
    using phase = memory_watch::phase;
    bool has_more = false;
    if (place.m_phase.load(std::memory_order_relaxed) == phase::marked) {
        place.m_phase.exchange(phase::taken, std::memory_order_seq_cst);
        place.ask_to_ring();
        full_fence();
        has_more = place.is_ready();
    }
    if (place.m_phase.exchange(phase::idle, std::memory_order_seq_cst) == phase::marked || has_more) call_watcher();
}

COVEY_INLINE void pool::state::call_watcher() noexcept {
    if (end_wait()) asio::post(io, [] {});
    interrupt_standby();
}

COVEY_INLINE memory_watch* pool::reserve_memory() noexcept {
    if (m_state->io_thread.joinable()) return nullptr;  // it does nothing but wait for sockets
    for (std::size_t i = 0; i < detail::process_limits::memory_links_max.get(); ++i) {
        memory_watch& place = m_state->memories[i];
        auto free = memory_watch::phase::free;
        if (place.m_phase.load(std::memory_order_relaxed) != free) continue;
        if (!place.m_phase.compare_exchange_strong(free, memory_watch::phase::taken, std::memory_order_acq_rel)) continue;
        place.m_is_called.store(false, std::memory_order_relaxed);
        return &place;
    }
    return nullptr;
}

COVEY_INLINE void pool::watch_memory(memory_watch& place, memory_watch::words words, std::uint64_t seen, memory_handler& handler) noexcept {
    place.m_words = words;
    place.m_seen = seen;
    place.m_handler = &handler;
    const auto end = static_cast<unsigned>(&place - m_state->memories.data()) + 1;
    unsigned used = m_state->memories_used.load(std::memory_order_relaxed);
    while (used < end && !m_state->memories_used.compare_exchange_weak(used, end, std::memory_order_acq_rel)) {}
    m_state->release_memory(place);
    m_state->call_watcher();  // who sleeps has not heard of it
}

COVEY_INLINE void pool::call_memory(memory_watch& place) noexcept {
    place.m_is_called.store(true, std::memory_order_relaxed);
    const state::worker* const self = m_state->this_worker();
    if (self != nullptr && self->has_baton) return;  // an event's handler: this worker looks at memory next
    full_fence();
    if (m_state->waiting.load(std::memory_order_relaxed)) m_state->call_watcher();
    m_state->interrupt_standby();
}

COVEY_INLINE void pool::free_memory(memory_watch& place) noexcept {
    place.m_phase.store(memory_watch::phase::free, std::memory_order_release);
}

}  // namespace covey
