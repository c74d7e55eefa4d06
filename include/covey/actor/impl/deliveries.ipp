#pragma once

#include <covey/actor/detail/deliveries.hpp>
#include <covey/core/detail/process_limits.hpp>

#include <algorithm>
#include <iterator>
#include <utility>

namespace covey::detail {

COVEY_INLINE deliveries::conversation& deliveries::find(const delivery_number& call, time_point now) {
    const auto known = m_all.find(call.sender);
    if (known != m_all.end()) return known->second;
    const auto is_idle = [](const conversation& c) {
        return std::all_of(c.begun.begin(), c.begun.end(), [](const auto& each) { return each.second.has_value(); });
    };
    std::erase_if(m_all, [&](const auto& each) { return after(each.second.heard, remembered_for) <= now && is_idle(each.second); });
    if (m_all.size() >= process_limits::actor_callers_max.get()) {
        const auto is_before = [](const auto& a, const auto& b) { return a.second.heard < b.second.heard; };
        const auto oldest = std::min_element(m_all.begin(), m_all.end(), is_before);
        if (!is_idle(oldest->second))
            throw error(errc::overloaded,
                        "too many peers are calling this actor at once; retry later" + process_limits::actor_callers_max.hint());
        m_all.erase(oldest);
    }
    // One that was forgotten has answers to all that it does not name here.
    conversation& made = m_all[call.sender];
    made.next = call.first_open;
    return made;
}

COVEY_INLINE deliveries::verdict deliveries::arrive(const delivery_number& call, time_point now) {
    conversation& c = find(call, now);
    c.heard = now;
    for (auto at = c.begun.begin(); at != c.begun.end() && at->first < call.first_open;)
        at = at->second ? c.begun.erase(at) : std::next(at);
    c.next = std::max(c.next, call.first_open);
    while (c.begun.contains(c.next)) ++c.next;
    const auto at = c.begun.find(call.number);
    if (at != c.begun.end()) return at->second ? verdict::answered : verdict::runs;
    if (call.number < c.next) return verdict::given_up;
    if (call.number > c.next) return verdict::early;
    c.begun.emplace(call.number, std::nullopt);
    while (c.begun.contains(c.next)) ++c.next;
    return verdict::run;
}

COVEY_INLINE void deliveries::finish(const delivery_number& call, method_outcome how) {
    const auto known = m_all.find(call.sender);
    if (known == m_all.end()) return;
    known->second.abandoned.erase(call.number);
    const auto at = known->second.begun.find(call.number);
    if (at != known->second.begun.end()) at->second = std::move(how);
}

COVEY_INLINE std::uint64_t deliveries::next_of(std::uint64_t sender) const noexcept {
    const auto known = m_all.find(sender);
    return known != m_all.end() ? known->second.next : 0;
}

COVEY_INLINE bool deliveries::is_abandoned(const delivery_number& call) const noexcept {
    const auto known = m_all.find(call.sender);
    return known != m_all.end() && known->second.abandoned.contains(call.number);
}

COVEY_INLINE const method_outcome* deliveries::answer(const delivery_number& call) const noexcept {
    const auto known = m_all.find(call.sender);
    if (known == m_all.end()) return nullptr;
    const auto at = known->second.begun.find(call.number);
    return at != known->second.begun.end() && at->second ? &*at->second : nullptr;
}

COVEY_INLINE std::vector<deliveries::sender_record> deliveries::save() const {
    std::vector<sender_record> all;
    all.reserve(m_all.size());
    for (const auto& [sender, c] : m_all) {
        sender_record& r = all.emplace_back(sender_record{sender, c.next, {}});
        for (const auto& [number, how] : c.begun) {
            if (how) {
                r.answers.emplace_back(number, *how);
            } else {
                r.next = std::min(r.next, number);  // a concurrent method can outlast later calls, which must not run again
            }
        }
    }
    return all;
}

COVEY_INLINE void deliveries::restore(std::vector<sender_record> all, time_point now) {
    m_all.clear();
    for (sender_record& r : all) {
        conversation& c = m_all[r.sender];
        c.next = r.next;
        c.heard = now;
        for (auto& [number, how] : r.answers) c.begun.emplace(number, std::move(how));
    }
}

}  // namespace covey::detail
