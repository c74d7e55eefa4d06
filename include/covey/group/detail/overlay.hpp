// The trees along which a large group forms and spreads its news, without I/O. Their edges join positions that are a power of two apart,
// as those of the collectives do, so they share the links.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <span>
#include <vector>

namespace covey::detail::overlay {

/// In a group of up to this many ranks, each one talks to the coordinator and to all others directly.
inline constexpr std::size_t max_direct_ranks = 16;

/// Returns the peer that takes a request from `self` one step towards `coordinator`. That is never further away on the ring of ids, so
/// requests arrive even if the peers know different members.
inline peer_id next_hop(std::vector<peer_id> members, peer_id self, peer_id coordinator) {
    constexpr std::size_t max_subtree = 256;  // its requests wait on one link, whose credit they must not use up
    const auto distance = [self](peer_id id) { return id.value - self.value; };
    std::erase_if(members, [&](peer_id each) { return each == self || distance(each) >= distance(coordinator); });
    const std::size_t steps = members.size() + 1;
    const std::size_t step = steps & (0 - steps);
    if (step == steps || step >= max_subtree) return coordinator;
    const auto hop = members.begin() + static_cast<std::ptrdiff_t>(step - 1);
    std::nth_element(members.begin(), hop, members.end(), [&](peer_id a, peer_id b) { return distance(a) < distance(b); });
    return *hop;
}

/// Divides a binomial tree, whose root comes first, into the subtrees of the root's children.
inline std::vector<std::span<const peer_id>> subtrees(std::span<const peer_id> tree) {
    std::vector<std::span<const peer_id>> all;
    for (std::size_t first = 1; first < tree.size(); first *= 2) all.push_back(tree.subspan(first, std::min(first, tree.size() - first)));
    return all;
}

/// Returns how long a rank keeps a departure to itself. Ranks usually leave at about the same time, and then nobody needs the news.
inline duration departure_delay(std::size_t ranks) noexcept {
    return std::chrono::milliseconds(20) * static_cast<int>(std::min<std::size_t>(ranks, 100));
}

}  // namespace covey::detail::overlay
