// Chooses the loopback ports of replicas.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <cstdint>

namespace peerd {

/// Returns a free port that no daemon of this host takes while `reservation` is open. The port itself stays unbound, because a server
/// without SO_REUSEADDR could not bind it otherwise. Throws std::system_error.
std::uint16_t reserve_replica_port(covey::detail::descriptor& reservation);
/// Returns true for 0, and for the ports that the kernel chooses in its place.
bool is_automatic_port(std::uint16_t port);

}  // namespace peerd
