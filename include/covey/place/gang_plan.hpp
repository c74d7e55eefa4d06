// Which peers several pieces of work go to that run at the same time.
#pragma once

#include <covey/core/id.hpp>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

namespace covey {

/// Where the members of a gang are. A machine is an address, whatever number of peers it has.
enum class gang_layout : std::uint8_t {
    pack,           ///< on as few machines as have room
    spread,         ///< on as many machines as have room
    strict_pack,    ///< all on one machine
    strict_spread,  ///< each on a machine of its own
};

namespace place {

/// A peer that suits, and how many of the gang it has room for.
struct gang_candidate {
    peer_id id;
    std::uint64_t machine = 0;  ///< equal for peers of one machine
    std::size_t room = 0;       ///< places that fit there
};

/// The peer of each of n places, those of one machine together; none: there is not so much room. Ties are broken by the order of the candidates.
std::optional<std::vector<peer_id>> plan_gang(std::size_t n, gang_layout layout, const std::vector<gang_candidate>& all);

}  // namespace place
}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/place/impl/teams/gang_plan.ipp>
#endif
