// Which object it is, and what every handle knows of it.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/core/id.hpp>

#include <array>
#include <cstddef>
#include <cstdint>

namespace covey::detail {

/// Numbers are counted by who put the object; 0: no object.
struct object_id {
    peer_id owner;
    std::uint64_t number = 0;

    friend bool operator==(const object_id&, const object_id&) noexcept = default;
    friend auto operator<=>(const object_id&, const object_id&) noexcept = default;
};

/// Consecutive objects get consecutive buckets, so work on a large batch stays in the cache.
struct object_id_hash {
    std::size_t operator()(const object_id& id) const noexcept { return static_cast<std::size_t>(mix64(id.owner.value) + id.number); }
};

/// Who answers for an object: the peer that put it; when that one is gone, the next, which has a copy. Empty ones are at the end.
inline constexpr std::size_t replicas_max = 3;
using object_keepers = std::array<peer_id, 1 + replicas_max>;

struct object_info {
    object_id id;
    std::uint64_t bytes = 0;
    object_keepers keepers{};
};

}  // namespace covey::detail
