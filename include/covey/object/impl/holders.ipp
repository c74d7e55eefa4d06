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
    if (auto known = m_sent.extract(number)) released.push_back(std::move(known.mapped().object));
}

COVEY_INLINE void holders::leave(peer_id who, const object_id& id, references& released) {
    if (const auto gone = m_mourned.find(who); gone != m_mourned.end()) {
        if (auto kept = gone->second.objects.extract(id)) released.push_back(std::move(kept.mapped()));
    }
    const auto of = m_all.find(who);
    if (of == m_all.end()) return;
    if (auto kept = of->second.extract(id)) released.push_back(std::move(kept.mapped()));
    if (of->second.empty()) m_all.erase(of);
}

COVEY_INLINE void holders::lose(peer_id who, time_point now) {
    const auto of = m_all.find(who);
    if (of == m_all.end()) return;
    mourned& kept = m_mourned[who];
    kept.objects.merge(of->second);
    kept.until = after(now, mourned_for);
    m_all.erase(of);
}

COVEY_INLINE std::vector<peer_id> holders::lost() const {
    std::vector<peer_id> all;
    all.reserve(m_mourned.size());
    for (const auto& [who, kept] : m_mourned) all.push_back(who);
    return all;
}

COVEY_INLINE void holders::found(peer_id who) {
    auto kept = m_mourned.extract(who);
    if (kept && !kept.mapped().objects.empty()) m_all[who].merge(kept.mapped().objects);
}

COVEY_INLINE void holders::look_around(time_point now, references& released, bool is_cut) {
    if (is_cut) m_keeps_until = after(now, mourned_for);
    if (now < m_keeps_until) return;
    while (!m_sent.empty() && m_sent.begin()->second.until <= now) {
        released.push_back(std::move(m_sent.begin()->second.object));
        m_sent.erase(m_sent.begin());
    }
    for (auto& [who, kept] : m_mourned) {
        if (kept.until > now) continue;
        for (auto& [id, object] : kept.objects) released.push_back(std::move(object));
    }
    std::erase_if(m_mourned, [now](const auto& each) { return each.second.until <= now; });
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
