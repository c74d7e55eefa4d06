#pragma once

#include <covey/actor/detail/tenure.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE std::vector<peer_id> keepers_of(std::string_view name, std::span<const peer_id> members, std::size_t most) {
    const std::uint64_t seed = fnv1a(name);
    const auto chance = [seed](peer_id who) { return hash_combine(seed, who.value); };
    std::vector<peer_id> best(std::min(most, members.size()));
    std::partial_sort_copy(members.begin(), members.end(), best.begin(), best.end(),
                           [chance](peer_id a, peer_id b) { return chance(a) > chance(b); });
    return best;
}

}  // namespace covey::detail
