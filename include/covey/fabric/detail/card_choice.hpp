// Spreads the peers of a host over its RDMA cards.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstring>
#include <memory>
#include <string>

namespace covey::detail {

/// Returns true if both are empty, as on fabrics without IP addresses, or are IPv4 addresses in the subnet of the first one's interface.
inline bool share_subnet(const std::string& own, const std::string& other) {
    if (own.empty() && other.empty()) return true;
    in_addr first{}, second{};
    ifaddrs* list = nullptr;
    if (::inet_pton(AF_INET, own.c_str(), &first) != 1 || ::inet_pton(AF_INET, other.c_str(), &second) != 1 || ::getifaddrs(&list) != 0)
        return false;
    const std::unique_ptr<ifaddrs, void (*)(ifaddrs*)> all(list, &::freeifaddrs);
    const auto bits = [](const sockaddr* address) {
        sockaddr_in ipv4{};
        std::memcpy(&ipv4, address, sizeof ipv4);
        return ipv4.sin_addr.s_addr;
    };
    for (const ifaddrs* each = all.get(); each != nullptr; each = each->ifa_next) {
        const bool is_ipv4 = each->ifa_addr != nullptr && each->ifa_netmask != nullptr && each->ifa_addr->sa_family == AF_INET;
        if (is_ipv4 && bits(each->ifa_addr) == first.s_addr) return ((first.s_addr ^ second.s_addr) & bits(each->ifa_netmask)) == 0;
    }
    return false;
}

/// The lowest number that no other ticket of this user on this host has. It is a socket's abstract name, so it ends with its process.
class card_ticket {
public:
    /// Returns 0 if it gets none.
    std::size_t take() {
        constexpr std::size_t max_tickets = 4096;
        m_socket = descriptor(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
        for (std::size_t number = 0; m_socket && number < max_tickets; ++number) {
            const std::string name = "covey/card/" + std::to_string(::geteuid()) + "/" + std::to_string(number);
            sockaddr_un address{};
            address.sun_family = AF_UNIX;
            name.copy(&address.sun_path[1], sizeof address.sun_path - 1);
            const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + 1 + name.size());
            // NOLINTNEXTLINE(cppcoreguidelines-pro-type-reinterpret-cast): the socket API
            if (::bind(m_socket.get(), reinterpret_cast<const sockaddr*>(&address), size) == 0) return number;
            if (errno != EADDRINUSE) break;
        }
        return 0;
    }

private:
    descriptor m_socket;
};

}  // namespace covey::detail
