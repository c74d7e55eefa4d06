// Which of a host's RDMA cards a peer uses, and which card of another host each of them reads from.
#pragma once

#include <covey/core/detail/descriptor.hpp>
#include <covey/fabric/provider.hpp>

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::detail {

/// A transfer is divided evenly, so a slower card would delay the others.
inline bool are_alike(const fabric::provider& a, const fabric::provider& b) noexcept {
    return a.name == b.name && a.bits_per_second == b.bits_per_second;
}

/// The IPv4 subnet of one of this host's addresses. The empty address stands for a fabric without IP addresses, and contains only itself.
class subnet {
public:
    explicit subnet(const std::string& own) : m_has_ip(!own.empty()) {
        ifaddrs* list = nullptr;
        if (::inet_pton(AF_INET, own.c_str(), &m_own) != 1 || ::getifaddrs(&list) != 0) return;
        const std::unique_ptr<ifaddrs, void (*)(ifaddrs*)> all(list, &::freeifaddrs);
        const auto bits = [](const sockaddr* address) {
            sockaddr_in ipv4{};
            std::memcpy(&ipv4, address, sizeof ipv4);
            return ipv4.sin_addr.s_addr;
        };
        for (const ifaddrs* each = all.get(); each != nullptr && !m_mask; each = each->ifa_next) {
            const bool is_ipv4 = each->ifa_addr != nullptr && each->ifa_netmask != nullptr && each->ifa_addr->sa_family == AF_INET;
            if (is_ipv4 && bits(each->ifa_addr) == m_own.s_addr) m_mask = bits(each->ifa_netmask);
        }
    }

    bool contains(const std::string& address) const noexcept {
        if (!m_has_ip) return address.empty();
        in_addr other{};
        return m_mask && ::inet_pton(AF_INET, address.c_str(), &other) == 1 && ((m_own.s_addr ^ other.s_addr) & *m_mask) == 0;
    }

private:
    bool m_has_ip;
    in_addr m_own{};
    std::optional<std::uint32_t> m_mask;
};

struct own_card {
    std::string device;
    subnet network;
    int numa_node = -1;
};
struct other_card {
    std::string device, address;
};
/// Indices of an own card and another host's.
struct card_pair {
    std::size_t own = 0, other = 0;
    friend bool operator==(const card_pair&, const card_pair&) = default;
};

/// Returns the indices of the cards, those of that NUMA node first.
inline std::vector<std::size_t> nearest_first(std::span<const own_card> cards, int numa_node) {
    std::vector<std::size_t> order;
    for (const bool is_near : {true, false}) {
        for (std::size_t i = 0; i < cards.size(); ++i) {
            if ((cards[i].numa_node == numa_node) == is_near) order.push_back(i);
        }
    }
    return order;
}

/// Pairs cards that share a subnet or a name, which routed rails do, each card at most once and the nearest first. Without any such
/// pair, it pairs the first cards. Neither list is empty.
inline std::vector<card_pair> pair_cards(std::span<const own_card> own, std::span<const other_card> others, int numa_node) {
    const std::vector<std::size_t> order = nearest_first(own, numa_node);
    std::vector<std::optional<std::size_t>> partners(own.size());
    for (const int wanted : {3, 2, 1}) {
        for (const std::size_t i : order) {
            for (std::size_t k = 0; k < others.size() && !partners[i]; ++k) {
                const int likeness = (own[i].network.contains(others[k].address) ? 2 : 0) + (own[i].device == others[k].device ? 1 : 0);
                if (likeness == wanted && std::ranges::count(partners, std::optional(k)) == 0) partners[i] = k;
            }
        }
    }
    std::vector<card_pair> pairs;
    for (const std::size_t i : order) {
        if (const std::optional<std::size_t> partner = partners[i]) pairs.push_back({i, *partner});
    }
    if (pairs.empty()) pairs.emplace_back();
    return pairs;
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
