#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/object/detail/holders.hpp>

namespace covey::detail {

COVEY_INLINE std::uint64_t holders::send(reference object, time_point now) {
    if (m_sent.size() >= process_limits::sent_handles_max.get())
        throw error(errc::overloaded,
                    "too many object handles sent by this peer are unacknowledged" + process_limits::sent_handles_max.hint());
    m_sent.emplace_hint(m_sent.end(), ++m_last, sent{std::move(object), after(now, sent_for)});
    return m_last;
}

COVEY_INLINE void holders::arrived(std::uint64_t number, references& released) {
    const auto at = m_sent.find(number);
    if (at == m_sent.end()) return;
    released.push_back(std::move(at->second.object));
    m_sent.erase(at);
}

COVEY_INLINE void holders::leave(peer_id who, const object_id& id, references& released) {
    const auto of = m_all.find(who);
    if (of == m_all.end()) return;
    const auto at = of->second.find(id);
    if (at == of->second.end()) return;
    released.push_back(std::move(at->second));
    of->second.erase(at);
    if (of->second.empty()) m_all.erase(of);
}

COVEY_INLINE void holders::lose(peer_id who, time_point now) {
    const auto of = m_all.find(who);
    if (of == m_all.end()) return;
    references all;
    for (auto& [id, object] : of->second) all.push_back(std::move(object));
    m_mourned.emplace(after(now, mourned_for), std::move(all));
    m_all.erase(of);
}

COVEY_INLINE void holders::look_around(time_point now, references& released, bool is_cut) {
    if (is_cut) m_keeps_until = after(now, mourned_for);
    if (now < m_keeps_until) return;
    while (!m_sent.empty() && m_sent.begin()->second.until <= now) {
        released.push_back(std::move(m_sent.begin()->second.object));
        m_sent.erase(m_sent.begin());
    }
    while (!m_mourned.empty() && m_mourned.begin()->first <= now) {
        for (reference& each : m_mourned.begin()->second) released.push_back(std::move(each));
        m_mourned.erase(m_mourned.begin());
    }
}

COVEY_INLINE std::vector<peer_id> holders::peers() const {
    std::vector<peer_id> all;
    for (const auto& [who, objects] : m_all) all.push_back(who);
    return all;
}

COVEY_INLINE std::map<object_id, std::vector<peer_id>> holders::all() const {
    std::map<object_id, std::vector<peer_id>> result;
    for (const auto& [who, objects] : m_all) {
        for (const auto& [id, object] : objects) result[id].push_back(who);
    }
    return result;
}

}  // namespace covey::detail
