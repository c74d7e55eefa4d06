// Chooses peers on different hosts for the copies of actors, names and objects.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/id.hpp>

#include <cstddef>
#include <cstdint>
#include <mutex>
#include <set>
#include <span>
#include <vector>

namespace covey::mesh {
struct view;
}  // namespace covey::mesh

namespace covey::detail {

/// A peer that could store a copy. Peers that advertise the same IP address are on the same host.
struct located_peer {
    peer_id id;
    std::uint64_t host = 0;
    std::uint64_t rank = 0;  ///< lower is preferred

    friend bool operator==(const located_peer&, const located_peer&) = default;
};

/// Returns those of the peers that are members, in the same order.
std::vector<located_peer> locate_peers(const mesh::view& members, std::span<const peer_id> ids);

/// Returns up to `count` of the peers: the best of each host by rank, then the second best of each, and so on.
std::vector<located_peer> spread_over_hosts(std::vector<located_peer> candidates, std::size_t count);

std::size_t count_hosts(std::span<const located_peer> peers);
std::vector<peer_id> ids_of(std::span<const located_peer> peers);

/// A peer service: the members that have announced that they are leaving, and so get no more copies. Thread-safe.
class leaving_peers {
public:
    /// Also forgets those that are no longer members.
    void add(peer_id who, const mesh::view& members);
    void remove_from(std::vector<located_peer>& candidates) const;

private:
    mutable std::mutex m_mutex;
    std::set<peer_id> m_all;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/host_spread.ipp>
#endif
