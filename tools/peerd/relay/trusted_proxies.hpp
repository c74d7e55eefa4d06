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

/// Names only `client` in a head for the replica, so that it does not matter which field or entry the program reads.
void set_client_fields(std::string& forwarded, std::string_view client);
/// Removes the other fields that a program believes because a proxy sets them. `is_tls`: the gateway has set X-Forwarded-Proto.
void remove_proxy_fields(std::string& forwarded, bool is_tls);

}  // namespace relaying

}  // namespace peerd
