#pragma once

#include <covey/actor/detail/tenure.hpp>

#include <utility>

namespace covey::detail {

COVEY_INLINE std::vector<located_peer> keepers_of(std::string_view name, std::vector<located_peer> members, std::size_t most) {
    const std::uint64_t seed = fnv1a(name);
    for (located_peer& each : members) each.rank = ~hash_combine(seed, each.id.value);
    return spread_over_hosts(std::move(members), most);
}

}  // namespace covey::detail
