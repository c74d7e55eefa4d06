#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/group/detail/formation.hpp>

#include <algorithm>
#include <utility>

namespace covey::detail {

COVEY_INLINE bool formation::has(peer_id who) const noexcept {
    return std::any_of(m_all.begin(), m_all.end(), [who](const candidate& c) { return c.who == who; });
}

COVEY_INLINE void formation::add(candidate c) {
    remove(c.who);
    for (const candidate& other : m_all) {
        if (c.ranks == 0 || other.ranks == 0 || c.ranks == other.ranks) continue;
        throw error(errc::bad_argument,
                    concat({"the group size differs: ", c.ranks, " ranks here, and ", other.ranks, " at ", to_string(other.who)}),
                    other.who);
    }
    m_all.push_back(std::move(c));
}

COVEY_INLINE void formation::remove(peer_id who) noexcept {
    std::erase_if(m_all, [who](const candidate& c) { return c.who == who; });
}

COVEY_INLINE roster formation::take(std::uint64_t token) {
    roster r{.token = token, .epoch = 0, .members = {}};
    for (const candidate& c : m_all) {
        r.epoch = std::max(r.epoch, c.epoch);
        r.members.push_back(c.who);
    }
    ++r.epoch;
    std::sort(r.members.begin(), r.members.end());
    m_all.clear();
    return r;
}

COVEY_INLINE void last_rosters::note(const std::string& name, const roster& formed) {
    if (formed.epoch == 1 && !m_members.contains(name)) return;
    if (m_members.insert_or_assign(name, formed.members).second) m_oldest_first.push_back(name);
    if (m_oldest_first.size() <= max_groups) return;
    m_members.erase(m_oldest_first.front());
    m_oldest_first.pop_front();
}

COVEY_INLINE bool last_rosters::has_left_out(const std::string& name, const candidate& c) const {
    const auto known = m_members.find(name);
    return c.ranks == 0 && known != m_members.end() && !std::ranges::binary_search(known->second, c.who);
}

COVEY_INLINE peer_id coordinator_of(std::string_view name, const std::vector<peer_id>& members) noexcept {
    // Rendezvous hashing (Thaler and Ravishankar, 1998): each member has a weight for this name, and the heaviest is it.
    const std::uint64_t key = fnv1a(name);
    peer_id best;
    std::uint64_t most = 0;
    for (const peer_id each : members) {
        const std::uint64_t weight = hash_combine(key, each.value);
        if (best && weight <= most) continue;
        best = each;
        most = weight;
    }
    return best;
}

}  // namespace covey::detail
