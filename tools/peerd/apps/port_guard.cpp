#include <peerd/apps/port_guard.hpp>

#include <peerd/hosting/listeners.hpp>
#include <peerd/launch/process_group.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/relay/replica_ports.hpp>

#include <covey/net/key.hpp>

#include <linux/filter.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/seccomp.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>

#include <cerrno>
#include <cstddef>
#include <cstring>
#include <fstream>
#include <system_error>

namespace peerd {

namespace {

/// Returns nothing for an address of another family than IPv4 and IPv6.
std::optional<covey::endpoint> endpoint_in(const sockaddr_in6& address) {
    covey::endpoint result = covey::endpoint::v4(0, 0, 0, 0, ntohs(address.sin6_port));
    if (address.sin6_family == AF_INET6) std::memcpy(result.address.data(), &address.sin6_addr, sizeof(in6_addr));
    if (address.sin6_family == AF_INET) std::memcpy(&result.address.at(12), &address.sin6_flowinfo, sizeof(in_addr));  // at that offset
    return address.sin6_family == AF_INET || address.sin6_family == AF_INET6 ? std::optional(result) : std::nullopt;
}

/// Returns a copy of a thread's descriptor, or none with errno set.
descriptor copy_from_thread(std::uint32_t thread, std::uint64_t number) {
    std::ifstream status("/proc/" + std::to_string(thread) + "/status");
    pid_t process = 0;
    for (std::string line; process == 0 && std::getline(status, line);) {
        if (line.starts_with("Tgid:")) process = static_cast<pid_t>(std::strtol(line.c_str() + line.find(':') + 1, nullptr, 10));
    }
    const descriptor owner = open_pidfd(process);
    return descriptor(owner ? static_cast<int>(syscall(SYS_pidfd_getfd, owner.get(), number, 0)) : -1);
}

/// A filter drops each packet whose source is neither its destination nor in 127.0.0.0/8, which only this host can send. Kernels that
/// reserve filters for root still let a socket be bound to the loopback device.
bool limit_to_this_host(const descriptor& listener) {
    constexpr auto ip_header = static_cast<std::uint32_t>(SKF_NET_OFF);
    constexpr std::uint8_t steps_of_word = 5, ipv4_steps = 3 + steps_of_word + 1;
    std::vector<sock_filter> code{
        {BPF_LD | BPF_B | BPF_ABS, 0, 0, ip_header}, {BPF_ALU | BPF_RSH | BPF_K, 0, 0, 4}, {BPF_JMP | BPF_JEQ | BPF_K, 0, ipv4_steps, 4}};
    const auto accept_if_equal = [&code](std::uint32_t source, std::uint32_t bytes) {
        for (std::uint32_t at = ip_header + source; at < ip_header + source + bytes; at += 4) {
            code.insert(code.end(), {{BPF_LD | BPF_W | BPF_ABS, 0, 0, at},
                                     {BPF_MISC | BPF_TAX, 0, 0, 0},
                                     {BPF_LD | BPF_W | BPF_ABS, 0, 0, at + bytes},
                                     {BPF_JMP | BPF_JEQ | BPF_X, 1, 0, 0},
                                     {BPF_RET | BPF_K, 0, 0, 0}});
        }
        code.push_back({BPF_RET | BPF_K, 0, 0, UINT32_MAX});
    };
    code.insert(code.end(), {{BPF_LD | BPF_B | BPF_ABS, 0, 0, ip_header + 12},
                             {BPF_JMP | BPF_JEQ | BPF_K, 0, 1, IN_LOOPBACKNET},
                             {BPF_RET | BPF_K, 0, 0, UINT32_MAX}});
    accept_if_equal(12, sizeof(in_addr));
    accept_if_equal(8, sizeof(in6_addr));
    const sock_fprog filter{static_cast<unsigned short>(code.size()), code.data()};
    return setsockopt(listener.get(), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) == 0 ||
           setsockopt(listener.get(), SOL_SOCKET, SO_BINDTODEVICE, "lo", 2) == 0;
}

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

/// Returns true for 0, and for the ports that the kernel chooses in its place.
bool is_automatic_port(std::uint16_t port) {
    const auto [first, last] = automatic_ports();
    return port == 0 || (port >= first && port <= last);
}

}  // namespace

bool may_have_listener(std::uint16_t port) {
    const auto has_none = [port](int family) {
        const descriptor kernel(socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
        struct {
            nlmsghdr head;
            inet_diag_req_v2 body;
        } message{};
        message.head = {sizeof message, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST | NLM_F_DUMP, 0, 0};
        message.body.sdiag_family = static_cast<std::uint8_t>(family);
        message.body.sdiag_protocol = IPPROTO_TCP;
        message.body.idiag_states = 1U << TCP_LISTEN;
        message.body.id.idiag_sport = htons(port);
        return send(kernel.get(), &message, sizeof message, 0) > 0 && recv(kernel.get(), &message, sizeof message, 0) > 0 &&
               message.head.nlmsg_type == NLMSG_DONE;
    };
    return !has_none(AF_INET) || !has_none(AF_INET6);
}

port_guard::port_guard(setup how, covey::event& failed)
    : m_setup(how), m_failed(failed), m_key(covey::net::cluster_key::generate().to_text()), m_thread([this] { run(); }) {}

port_guard::~port_guard() {
    shutdown(m_ends.first.get(), SHUT_RDWR);
    m_thread.join();
    remove_replica_key(m_key);
}

std::string port_guard::failure() const {
    const std::lock_guard lock(m_mutex);
    return m_failure;
}

void port_guard::run() {
    constexpr int max_pause_ms = 250;
    std::vector<descriptor> listeners;  // of seccomp
    for (int pause_ms = -1;;) {
        std::vector<pollfd> files{{m_ends.first.get(), POLLIN, 0}};
        for (const descriptor& each : listeners) files.push_back({each.get(), POLLIN, 0});
        const bool has_event = poll(files.data(), files.size(), pause_ms) > 0;
        if ((files[0].revents & POLLHUP) != 0) return;
        std::unique_lock lock(m_mutex);
        for (std::size_t i = 1; i < files.size(); ++i) {
            if ((files[i].revents & POLLIN) != 0) answer(listeners[i - 1]);
            if ((files[i].revents & POLLHUP) != 0) listeners[i - 1].reset();
        }
        if (files[0].revents != 0) listeners.push_back(take_process());
        std::erase_if(listeners, [](const descriptor& each) { return !each; });
        pause_ms = m_obstacle.empty() ? -1 : has_event ? 1 : std::min(2 * pause_ms, max_pause_ms);
        lock.unlock();
        look();
    }
}

descriptor port_guard::take_process() {
    std::optional<std::pair<std::string, descriptor>> message = receive_with_file(m_ends.first);
    if (!message) return descriptor();
    m_leaders.push_back(static_cast<pid_t>(std::strtol(message->first.c_str(), nullptr, 10)));
    if (!message->second) m_obstacle = "it needs the seccomp notifications of Linux 5.7";
    return std::move(message->second);
}

void port_guard::answer(const descriptor& calls) {
    seccomp_notif call{};
    if (ioctl(calls.get(), SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) return;  // a signal has interrupted it
    seccomp_notif_resp reply{call.id, 0, 0, SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    const descriptor socket = copy_from_thread(call.pid, call.data.args[0]);
    if (call.data.nr != SYS_listen) {
        if (socket) sign_own_connection(socket, call);
    } else if (!socket) {
        m_obstacle = "it may not copy the program's descriptors";
    } else if (!restrict_listener(socket)) {
        reply = {call.id, 0, -EACCES, 0};
    }
    ioctl(calls.get(), SECCOMP_IOCTL_NOTIF_SEND, &reply);
}

bool port_guard::must_limit(const covey::endpoint& address) const {
    if (address.is_loopback()) return false;
    return address.port == m_setup.port || !m_setup.has_workers || !is_automatic_port(address.port);
}

bool port_guard::restrict_listener(const descriptor& socket) {
    sockaddr_in6 bound{};
    socklen_t size = sizeof bound;
    getsockname(socket.get(), reinterpret_cast<sockaddr*>(&bound), &size);
    const std::optional<covey::endpoint> address = endpoint_in(bound);
    struct stat info{};
    if (!address || fstat(socket.get(), &info) != 0) return true;
    m_harmless.insert("socket:[" + std::to_string(info.st_ino) + "]");
    // A mesh has its own key.
    const bool may_be_mesh = address->port != m_setup.port && is_automatic_port(address->port) && !must_limit(*address);
    if (m_setup.excludes_users && !may_be_mesh && set_tcp_key(socket.get(), m_key)) add_replica_key(address->port, m_key);
    if (!must_limit(*address) || limit_to_this_host(socket) || (m_setup.is_open && address->port == m_setup.port)) return true;
    m_obstacle = "the kernel refuses a filter for its socket";
    fail_at(*address);
    return false;
}

/// A program may call itself, as a proxy in front of its workers does.
void port_guard::sign_own_connection(const descriptor& connecting, const seccomp_notif& call) const {
    sockaddr_in6 to{};
    const iovec own{&to, std::min<std::size_t>(sizeof to, call.data.args[2])};
    const iovec theirs{reinterpret_cast<void*>(call.data.args[1]), own.iov_len};  // NOLINT(performance-no-int-to-ptr): of that process
    if (process_vm_readv(static_cast<pid_t>(call.pid), &own, 1, &theirs, 1, 0) < 0 || !endpoint_in(to)) return;
    if (replica_key_of(ntohs(std::exchange(to.sin6_port, 0))) != m_key) return;
    const descriptor trial(socket(to.sin6_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
    const bool is_this_host = bind(trial.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) == 0;
    if (is_this_host) set_tcp_key(connecting.get(), m_key);
}

void port_guard::look() {
    const std::lock_guard lock(m_mutex);
    if (m_obstacle.empty()) return;
    std::optional<std::set<std::string>> own;
    for (const tcp_listener& each : read_tcp_listeners()) {
        if (!must_limit(each.address) || !m_harmless.insert(each.link).second) continue;
        if (!own) own = sockets_of_groups(m_leaders);
        if (each.address.port == m_setup.port ? !m_setup.is_open : own->contains(each.link)) fail_at(each.address);
    }
}

void port_guard::fail_at(const covey::endpoint& address) {
    m_failure = "the program listens at " + to_string(address) + ", where its daemon cannot keep other machines away (" + m_obstacle +
                "); let it listen at 127.0.0.1";
    m_failed.set();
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
