#include <peerd/apps/replica_ports.hpp>

#include <peerd/records/record_store.hpp>

#include <cerrno>
#include <cstddef>
#include <fstream>
#include <system_error>

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>

namespace peerd {

namespace {

using covey::detail::descriptor;

/// Returns the port if a server could bind it, and otherwise 0. For 0 the kernel chooses one.
std::uint16_t try_loopback_port(std::uint16_t port) {
    const descriptor trial(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    socklen_t size = sizeof address;
    // A child that is being forked has a copy of the socket for a moment. With the option, that keeps out only servers without it.
    const int yes = 1;
    const bool is_free = bind(trial.get(), reinterpret_cast<sockaddr*>(&address), size) == 0 &&
                         setsockopt(trial.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0 &&
                         getsockname(trial.get(), reinterpret_cast<sockaddr*>(&address), &size) == 0;
    return is_free ? ntohs(address.sin_port) : std::uint16_t{0};
}

/// Abstract socket names belong to the network namespace, as ports do, and end with their process.
bool claim_port(std::uint16_t port, descriptor& reservation) {
    reservation = descriptor(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    const std::size_t length = ("peerd-port-" + std::to_string(port)).copy(address.sun_path + 1, sizeof address.sun_path - 1);
    return bind(reservation.get(), reinterpret_cast<sockaddr*>(&address),
                static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + 1 + length)) == 0;
}

std::pair<unsigned, unsigned> automatic_ports() {
    std::pair range(32768U, 60999U);
    std::ifstream("/proc/sys/net/ipv4/ip_local_port_range") >> range.first >> range.second;
    return range;
}

}  // namespace

bool is_automatic_port(std::uint16_t port) {
    const auto [first, last] = automatic_ports();
    return port == 0 || (port >= first && port <= last);
}

std::uint16_t reserve_replica_port(descriptor& reservation) {
    constexpr unsigned ports = 65536, min_unassigned = 1000, max_attempts = 200;
    const unsigned last_automatic = automatic_ports().second;
    // The kernel gives the ports above that range to nobody who does not ask for one by its number.
    const unsigned unassigned = ports - 1 - last_automatic;
    for (unsigned attempt = 0; attempt < max_attempts; ++attempt) {
        const bool is_above = unassigned >= min_unassigned && attempt < max_attempts / 2;
        const std::uint16_t port =
            is_above ? static_cast<std::uint16_t>(last_automatic + 1 + (random_id() % unassigned)) : try_loopback_port(0);
        if (port != 0 && claim_port(port, reservation) && (!is_above || try_loopback_port(port) != 0)) return port;
    }
    throw std::system_error(errno, std::generic_category(), "cannot reserve a port");
}

}  // namespace peerd
