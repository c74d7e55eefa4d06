// Keeps an actor that may be replaced from answering unless the job's main peer vouches for it.
//
// The main peer grants a name to a successor only name_keeper::patience after it has last heard from the holder. So each word that it
// accepts is a short lease. A busy actor renews that in the background, and an idle one at its next call.
#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <mutex>
#include <vector>

namespace covey::detail {

COVEY_INLINE bool named_actor::is_cut_off() const {
    const std::lock_guard lock(m_mutex);
    return m_main && !m_keepers.contains(m_main);
}

COVEY_INLINE bool named_actor::is_confirmed(call_service& calls, time_point when) {
    if (!m_main || !m_record->plan.may_be_replaced()) return true;
    const bool is_due = after(when, name_keeper::confirmed_for / 2) >= m_confirmed_until;
    // Until the tenure is accepted, `tell` brings the confirmation.
    if (is_due && !m_is_renewing && !m_is_over && m_keepers.contains(m_main) && m_accepted == m_record->held) {
        calls.services().spawn_control(renew_confirmation(shared_from_this()));
        m_is_renewing = true;
    }
    return when < m_confirmed_until;
}

COVEY_INLINE task<void> named_actor::renew_confirmation(std::shared_ptr<named_actor> self) {
    call_service& calls = calls_of(co_await get_context());
    std::vector<name_stamp> stamps;
    peer_id main;
    {
        const std::lock_guard lock(self->m_mutex);
        main = self->m_main;
        stamps.push_back({self->m_record->name, self->m_record->held, 0});
    }
    const time_point sent = calls.env().real_now();
    bool is_accepted = false;
    try {
        if (main) {
            const auto wrong = co_await remote(on(main, {.deadline = std::chrono::seconds(10)}), control_fn<confirm_names>(), stamps);
            is_accepted = wrong.empty();
            if (!is_accepted) self->hear(calls, main, stamps.front(), wrong.front().second);
        }
    } catch (const std::exception&) {
        // The membership says whether it is gone.
    }
    if (!is_accepted) co_await schedule_after(retry_pause(4, calls.env().random()));
    {
        const std::lock_guard lock(self->m_mutex);
        self->m_is_renewing = false;
        if (is_accepted) self->m_confirmed_until = std::max(self->m_confirmed_until, after(sent, name_keeper::confirmed_for));
    }
    self->has_changed();
}

COVEY_INLINE task<bool> named_actor::confirm(bool waits_for_partition, time_point since) {
    call_service& calls = calls_of(co_await get_context());
    const time_point begin = std::min(since, calls.env().real_now());
    for (;;) {
        std::shared_ptr<event> change;
        {
            const std::lock_guard lock(m_mutex);
            if (is_confirmed(calls, begin)) co_return true;
            if (m_is_over || (!waits_for_partition && !m_keepers.contains(m_main))) co_return false;
            change = next_change();
        }
        co_await change->wait();
    }
}

}  // namespace covey::detail
