#include <peerd/launch/ranks.hpp>

#include <peerd/launch/nccl_settings.hpp>

#include <covey/util/tool.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <random>
#include <stdexcept>
#include <system_error>

#include <ifaddrs.h>
#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

namespace peerd {

namespace {

/// Below Linux's ephemeral ports, Kubernetes' node ports and torchrun's defaults.
constexpr unsigned first_rendezvous_port = 20000, rendezvous_ports = 9000;

std::string without_brackets(const std::string& host) { return host.starts_with('[') ? host.substr(1, host.size() - 2) : host; }

/// Returns an empty text if no interface has that address.
std::string interface_with(const std::string& host) {
    ifaddrs* all = nullptr;
    if (getifaddrs(&all) != 0) return "";
    const std::unique_ptr<ifaddrs, void (*)(ifaddrs*)> owner(all, freeifaddrs);
    for (const ifaddrs* each = all; each != nullptr; each = each->ifa_next) {
        if (each->ifa_addr == nullptr) continue;
        std::array<char, NI_MAXHOST> text{};
        const socklen_t size = each->ifa_addr->sa_family == AF_INET6 ? sizeof(sockaddr_in6) : sizeof(sockaddr_in);
        if (getnameinfo(each->ifa_addr, size, text.data(), text.size(), nullptr, 0, NI_NUMERICHOST) == 0 && host == text.data())
            return each->ifa_name;
    }
    return "";
}

template <class Address>
bool bind_to(const descriptor& socket, const Address& address) {
    return bind(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
}

/// Returns true if a program could listen there on all addresses, even without SO_REUSEADDR.
bool is_port_free(unsigned port) {
    sockaddr_in v4{};
    v4.sin_family = AF_INET;
    v4.sin_port = htons(static_cast<std::uint16_t>(port));
    sockaddr_in6 v6{};
    v6.sin6_family = AF_INET6;
    v6.sin6_port = v4.sin_port;
    const auto is_free = [](int family, const auto& address) {
        const descriptor probe(socket(family, SOCK_STREAM | SOCK_CLOEXEC, 0));
        return !probe || bind_to(probe, address) || errno != EADDRINUSE;
    };
    return is_free(AF_INET, v4) && is_free(AF_INET6, v6);
}

}  // namespace

void check_rank_environment(const std::vector<std::string>& variables) {
    std::vector<std::string> reserved = host_variables({}, 0, 0, 0);
    add_rendezvous(reserved, ":");
    reserved.insert(reserved.end(), {"RANK=", "ROLE_RANK=", "LOCAL_RANK=", "LOCAL_WORLD_SIZE="});
    for (const std::string& each : variables) {
        const std::string name = each.substr(0, each.find('='));
        if (std::any_of(reserved.begin(), reserved.end(), [&name](const std::string& own) { return own.starts_with(name + "="); }))
            throw std::invalid_argument("peerd sets " + name + " for each rank; it cannot be overridden");
    }
}

void add_default_interpreter(std::vector<std::string>& argv) {
    const std::string& file = argv.at(0);
    const bool runs_by_itself = file.find('/') != file.npos ? access(file.c_str(), X_OK) == 0 : !covey::util::find_in_path(file).empty();
    if (file.ends_with(".py") && !runs_by_itself && access(file.c_str(), F_OK) == 0) argv.insert(argv.begin(), "python3");
}

std::vector<std::string> host_variables(const rank_start& start, unsigned ranks, unsigned host, unsigned hosts) {
    return {"WORLD_SIZE=" + std::to_string(ranks),
            "ROLE_WORLD_SIZE=" + std::to_string(ranks),
            "ROLE_NAME=default",
            "GROUP_RANK=" + std::to_string(host),
            "GROUP_WORLD_SIZE=" + std::to_string(hosts),
            "TORCHELASTIC_RUN_ID=" + start.job,
            "TORCHELASTIC_RESTART_COUNT=" + std::to_string(start.earlier_starts),
            "TORCHELASTIC_MAX_RESTARTS=" + std::to_string(start.max_restarts),
            "TORCHELASTIC_USE_AGENT_STORE=False"};  // rank 0 serves the store itself
}

void add_rendezvous(std::vector<std::string>& environment, const std::string& address) {
    const std::size_t colon = address.rfind(':');
    environment.push_back("MASTER_ADDR=" + without_brackets(address.substr(0, colon)));
    environment.push_back("MASTER_PORT=" + address.substr(colon + 1));
}

void add_rank_variables(program& what, unsigned rank, unsigned local_rank, unsigned count) {
    what.environment.insert(what.environment.end(),
                            {"RANK=" + std::to_string(rank), "ROLE_RANK=" + std::to_string(rank),
                             "LOCAL_RANK=" + std::to_string(local_rank), "LOCAL_WORLD_SIZE=" + std::to_string(count)});
    what.defaults.emplace_back("TORCH_NCCL_ASYNC_ERROR_HANDLING=1");
}

// Gloo would announce the address of the host's name, which is often on loopback, and NCCL that of the first interface.
void name_network_interface(program& what, const std::string& own_host, bool also_loopback) {
    const std::string name = interface_with(without_brackets(own_host));
    if (name.empty() || (name == "lo" && !also_loopback)) return;
    what.defaults.push_back("GLOO_SOCKET_IFNAME=" + name);
    // NCCL takes a name without "=" for a prefix, and what follows a colon for a port. A variable would outrank NCCL's own files.
    if (name.find(':') == std::string::npos && !host_nccl_settings().contains("NCCL_SOCKET_IFNAME"))
        what.defaults.push_back("NCCL_SOCKET_IFNAME==" + name);
}

// The claim is a name among the abstract Unix sockets, which belong to a network namespace as ports do. Holding the port itself would
// keep rank 0 from binding it.
rendezvous_port::rendezvous_port() : m_claim(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0)) {
    if (!m_claim) throw_errno("socket");
    const unsigned offset = std::random_device()() % rendezvous_ports;
    for (unsigned i = 0; i < rendezvous_ports; ++i) {
        m_number = first_rendezvous_port + (offset + i) % rendezvous_ports;
        sockaddr_un name{};
        name.sun_family = AF_UNIX;
        ("covey-rendezvous-" + std::to_string(m_number)).copy(name.sun_path + 1, sizeof name.sun_path - 1);
        if (is_port_free(m_number) && bind_to(m_claim, name)) return;
    }
    throw std::system_error(EADDRINUSE, std::generic_category(), "no port from 20000 to 28999 is free for rank 0");
}

rank_failure rank_failure::of(int status, std::int64_t now_us, std::string how) {
    return {now_us - (WIFSIGNALED(status) ? 1 : 0), std::move(how)};
}

rank_failure rank_failure::decode(const std::string& text) { return {std::atoll(text.c_str()), text.substr(text.find(' ') + 1)}; }

std::int64_t wall_clock_us() {
    return std::chrono::duration_cast<std::chrono::microseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
}

}  // namespace peerd
