#pragma once

#include <covey/place/detail/call_group.hpp>
#include <covey/util/assert.hpp>

namespace covey::detail {

COVEY_INLINE bool try_acquire(resource_ledger& ledger, pending_call& call) noexcept {
    if (call.request == nullptr || call.request->needs.empty()) return true;
    try {
        auto resources = std::make_shared<resource_place>(ledger, call.request->needs, call.function, call.caller, call.rank,
                                                          call.context->ancestry.holder());
        if (!resources->take_now()) return false;
        call.resources = std::move(resources);
        return true;
    } catch (const std::bad_alloc&) {
        return false;
    }
}

COVEY_INLINE std::shared_ptr<call_group> group_queue::find(std::uint64_t id) const noexcept {
    const auto at = m_by_id.find(id);
    return at != m_by_id.end() ? *at->second : nullptr;
}

COVEY_INLINE bool group_queue::push(pending_call& call) {
    std::shared_ptr<call_group> existing = find(call.group->id);
    const bool is_new = existing == nullptr;
    if (is_new) {
        std::list<std::shared_ptr<call_group>> added{call.group};
        m_by_id.emplace(call.group->id, added.begin());
        m_order.splice(m_order.end(), added);
    } else {
        call.group = std::move(existing);
    }
    call.group->calls.push(call, call.was_returned);
    return is_new;
}

COVEY_INLINE void group_queue::remove(pending_call& call) noexcept {
    call_group& group = *call.group;
    group.calls.remove(call);
    if (group.calls.size != 0) return;
    if (m_starving == &group) m_starving = nullptr;
    const auto at = m_by_id.find(group.id);
    COVEY_ASSERT(at != m_by_id.end() && at->second->get() == &group);
    m_order.erase(at->second);
    m_by_id.erase(at);
}

COVEY_INLINE pending_call* group_queue::try_start(call_group& group, time_point now, const quantities& free,
                                                  time_point& retry_at) noexcept {
    const quantities& needs = group.request.needs;
    if (!group.suits_self || !needs.fits_into(free)) return nullptr;
    // Nested calls run depth first, which keeps the number of suspended parents small.
    pending_call& call = group.is_nested && group.prefers(m_self) ? *group.calls.newest : *group.calls.oldest;
    time_point earliest = group.open_to(m_self, call);
    if (m_starving != nullptr && m_starving != &group && !group.is_nested && needs.competes_with(m_starving->request.needs))
        earliest = std::max(earliest, m_hold_until);
    if (earliest > now) {
        retry_at = std::min(retry_at, earliest);
        return nullptr;
    }
    if (try_acquire(*m_ledger, call)) return &call;
    retry_at = std::min(retry_at, now + std::chrono::milliseconds(20));  // a starving call with a target holds it back for a limited time
    return nullptr;
}

COVEY_INLINE pending_call* group_queue::pop(time_point now, filter which, time_point& retry_at) noexcept {
    if (m_hold_until <= now) m_starving = nullptr;
    std::array<std::optional<quantities>, 2> free;  // for calls that are not nested, and for those that are
    for (const priority rank : {priority::high, priority::normal, priority::low}) {
        if (rank > which.min_rank) break;
        for (auto at = m_order.begin(); at != m_order.end(); ++at) {
            call_group& group = **at;
            if ((which.by_rank && group.rank != rank) || (group.is_invitation && !which.with_invitations)) continue;
            std::optional<quantities>& available = free[group.is_nested ? 1 : 0];
            try {
                if (!available) available = m_ledger->free(group.is_nested);
            } catch (const std::bad_alloc&) {
                return nullptr;
            }
            pending_call* const call = try_start(group, now, *available, retry_at);
            if (call == nullptr) continue;
            group.passed = 0;
            if (m_starving == &group) m_starving = nullptr;
            count_overtaking(group, now);
            m_order.splice(m_order.end(), m_order, at);
            remove(*call);
            return call;
        }
        if (!which.by_rank) break;
    }
    return nullptr;
}

COVEY_INLINE void group_queue::count_overtaking(const call_group& by, time_point now) noexcept {
    for (const std::shared_ptr<call_group>& each : m_order) {
        if (each.get() == &by) break;
        if (!each->suits_self || !each->request.needs.competes_with(by.request.needs)) continue;
        if (each->passed++ == 0) each->passed_since = now;
        if (each->passed < m_max_passed || m_starving != nullptr) continue;
        // Long enough for the running calls to end. It is bounded because an actor may hold the resources forever.
        m_starving = each.get();
        m_hold_until = now + (now - each->passed_since) / 4;
        each->passed = 0;
    }
}

}  // namespace covey::detail
