// Tells the silence of an overloaded host from that of a network.
#pragma once

#include <covey/net/asio_environment.hpp>
#include <covey/sched/detail/host_load.hpp>

#include <chrono>

namespace covey::net::detail {

/// How long a connection waits for the other side while the host is overloaded.
inline constexpr duration max_overload_wait = std::chrono::seconds(30);

/// A simulated host is never overloaded.
inline bool is_overloaded(const environment& env) noexcept {
    return dynamic_cast<const asio_environment*>(&env) != nullptr && covey::detail::is_host_overloaded();
}

}  // namespace covey::net::detail
