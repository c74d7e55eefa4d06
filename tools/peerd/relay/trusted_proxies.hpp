// Finds the address of a client behind the load balancers that an app trusts. No I/O.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

namespace peerd {

/// IPv4 addresses are mapped to IPv6.
struct ip_network {
    std::array<std::uint8_t, 16> address{};
    unsigned prefix_bits = 128;
};

/// Takes "IP" or "IP/BITS". Throws std::runtime_error.
ip_network parse_ip_network(std::string_view text);

namespace relaying {

/// Follows X-Forwarded-For backwards from `peer`, the other end of the connection, to the first address that is not a proxy's.
std::string client_address(std::string_view head, std::string_view peer, std::span<const ip_network> proxies);
bool is_trusted_proxy(std::string_view peer, std::span<const ip_network> proxies);

/// What a field says that programs believe because proxies set it.
enum class forwarding : std::uint8_t {
    none,
    client,  ///< its address. The gateway replaces these, so that it does not matter which field or entry the program reads
    other,
};
forwarding forwarding_of(std::string_view field_name) noexcept;

}  // namespace relaying

}  // namespace peerd
