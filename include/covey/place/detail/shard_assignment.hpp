// Decides which rank restores which shard, without I/O.
#pragma once

#include <covey/core/config.hpp>

#include <cstdint>
#include <span>
#include <vector>

namespace covey::detail {

inline constexpr std::uint32_t no_rank = UINT32_MAX;

/// The ranks that store a shard.
struct shard_holders {
    std::uint32_t committer = no_rank;
    std::vector<std::uint32_t> copies;
};

/// Returns a rank for each shard. The ranks' numbers of shards differ by at most one, and no such assignment gives fewer shards to ranks
/// that do not store them. A committer is preferred to a copy, and the shards that have to move are dealt out in consecutive runs.
std::vector<std::uint32_t> assign_shards(std::span<const shard_holders> shards, std::uint32_t ranks);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/place/impl/teams/shard_assignment.ipp>
#endif
