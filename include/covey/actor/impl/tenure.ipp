#pragma once

#include <covey/actor/detail/tenure.hpp>

#include <algorithm>
#include <iterator>
#include <utility>

namespace covey::detail {

COVEY_INLINE std::vector<located_peer> keepers_of(std::string_view name, std::vector<located_peer> members, std::size_t most) {
    const std::uint64_t seed = fnv1a(name);
    for (located_peer& each : members) each.rank = ~hash_combine(seed, each.id.value);
    return spread_over_hosts(std::move(members), most);
}

COVEY_INLINE std::vector<located_peer> keepers_with_main(std::string_view name, const std::vector<located_peer>& members, peer_id main) {
    std::vector<located_peer> chosen = keepers_of(name, members);
    const auto found = std::ranges::find(members, main, &located_peer::id);
    if (found == members.end()) return chosen;
    // It takes the place of the last keeper on its own host, so that the copies stay on as many hosts.
    auto replaced = std::ranges::find(chosen.rbegin(), chosen.rend(), main, &located_peer::id);
    if (replaced == chosen.rend()) replaced = std::ranges::find(chosen.rbegin(), chosen.rend(), found->host, &located_peer::host);
    chosen.erase(replaced != chosen.rend() ? std::next(replaced).base() : std::prev(chosen.end()));
    chosen.push_back(*found);
    return chosen;
}

}  // namespace covey::detail
