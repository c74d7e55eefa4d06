// Tells apart the actors that have had one name.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/hash.hpp>
#include <covey/core/id.hpp>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

namespace covey::detail {

/// Stays the same across restarts. A handle stores the `id` of its actor, or 0 if it stands for whichever actor has the name.
struct actor_identity {
    static constexpr std::size_t max_aliases = 64;
    static constexpr int creator_shift = 36;

    std::uint64_t id = 0;
    /// Instances that were created independently, as in a partition, and ended when they met this one. Their handles lead here.
    std::vector<std::uint64_t> aliases{};

    /// The high bits of the id are a hash of the peer that creates the actor.
    static actor_identity make(peer_id creator, std::uint64_t random) {
        return {(mix64(creator.value) << creator_shift) | (random >> (64 - creator_shift)) | 1};
    }
    static bool is_created_by(std::uint64_t id, peer_id peer) noexcept { return (id ^ make(peer, 0).id) >> creator_shift == 0; }

    /// Returns true if a handle with this id refers to the actor.
    bool answers_to(std::uint64_t handle) const noexcept {
        if (handle == 0 || id == 0 || handle == id) return true;
        return std::find(aliases.begin(), aliases.end(), handle) != aliases.end();
    }

    /// Returns false if it answers to all of them already. Beyond the limit, the oldest aliases are dropped.
    bool adopt(const actor_identity& other);
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_identity.ipp>
#endif
