#pragma once

#include <covey/call/detail/host_spread.hpp>
#include <covey/core/hash.hpp>
#include <covey/mesh/view.hpp>

#include <array>
#include <cstring>
#include <tuple>

namespace covey::detail {

COVEY_INLINE std::vector<located_peer> locate_peers(const mesh::view& members, std::span<const peer_id> ids) {
    std::vector<located_peer> found;
    found.reserve(ids.size());
    for (const peer_id id : ids) {
        const member* const about = members.find(id);
        if (about == nullptr) continue;
        std::array<std::uint64_t, 2> address{};
        std::memcpy(address.data(), about->address().address.data(), sizeof address);
        found.push_back({id, hash_combine(mix64(address[0]), address[1])});
    }
    return found;
}

COVEY_INLINE std::vector<located_peer> spread_over_hosts(std::vector<located_peer> candidates, std::size_t count) {
    std::vector<located_peer> chosen;
    std::vector<std::size_t> chosen_on_host(candidates.size());
    const auto order = [&](std::size_t i) { return std::tuple(chosen_on_host[i], candidates[i].rank, candidates[i].id); };
    while (chosen.size() < count && !candidates.empty()) {
        std::size_t best = 0;
        for (std::size_t i = 1; i < candidates.size(); ++i) {
            if (order(i) < order(best)) best = i;
        }
        chosen.push_back(candidates[best]);
        candidates[best] = candidates.back();
        chosen_on_host[best] = chosen_on_host[candidates.size() - 1];
        candidates.pop_back();
        for (std::size_t i = 0; i < candidates.size(); ++i) {
            if (candidates[i].host == chosen.back().host) ++chosen_on_host[i];
        }
    }
    return chosen;
}

COVEY_INLINE std::size_t count_hosts(std::span<const located_peer> peers) {
    std::set<std::uint64_t> hosts;
    for (const located_peer& each : peers) hosts.insert(each.host);
    return hosts.size();
}

COVEY_INLINE std::vector<peer_id> ids_of(std::span<const located_peer> peers) {
    std::vector<peer_id> ids;
    ids.reserve(peers.size());
    for (const located_peer& each : peers) ids.push_back(each.id);
    return ids;
}

COVEY_INLINE void leaving_peers::add(peer_id who, const mesh::view& members) {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_all, [&members](peer_id each) { return members.find(each) == nullptr; });
    m_all.insert(who);
}

COVEY_INLINE void leaving_peers::remove_from(std::vector<located_peer>& candidates) const {
    const std::lock_guard lock(m_mutex);
    std::erase_if(candidates, [this](const located_peer& each) { return m_all.contains(each.id); });
}

}  // namespace covey::detail
