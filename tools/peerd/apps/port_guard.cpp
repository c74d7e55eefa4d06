#include <peerd/apps/port_guard.hpp>

#include <peerd/launch/process_table.hpp>

#include <cerrno>
#include <fstream>
#include <sstream>
#include <system_error>
#include <vector>

#include <linux/filter.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

namespace peerd {

namespace {

using covey::detail::descriptor;

constexpr unsigned max_guard_attempts = 3;

bool is_at_loopback(const inet_diag_msg& socket) noexcept {
    const auto& words = socket.id.idiag_src;
    if (socket.idiag_family == AF_INET) return ntohl(words[0]) >> 24 == IN_LOOPBACKNET;
    if (words[0] != 0 || words[1] != 0) return false;
    return words[2] == 0 ? ntohl(words[3]) == 1 : ntohl(words[2]) == 0xFFFF && ntohl(words[3]) >> 24 == IN_LOOPBACKNET;
}

/// Adds the inodes of the port's TCP sockets. That of a connection is 0 until it is accepted.
void add_sockets(std::vector<std::uint32_t>& inodes, std::uint8_t family, std::uint16_t port, std::uint32_t states, bool with_loopback) {
    const descriptor kernel(socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
    struct {
        nlmsghdr head;
        inet_diag_req_v2 body;
    } request{};
    request.head = {sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST | NLM_F_DUMP, 0, 0};
    request.body.sdiag_family = family;
    request.body.sdiag_protocol = IPPROTO_TCP;
    request.body.idiag_states = states;
    request.body.id.idiag_sport = htons(port);
    if (kernel.get() < 0 || send(kernel.get(), &request, sizeof request, 0) < 0) throw std::system_error(errno, std::generic_category());
    alignas(nlmsghdr) std::array<char, 8192> reply{};
    for (;;) {
        const ssize_t size = recv(kernel.get(), reply.data(), reply.size(), 0);
        if (size < 0 && errno == EINTR) continue;
        if (size <= 0) throw std::system_error(errno, std::generic_category());
        for (const char* at = reply.data(); at < reply.data() + size;) {
            const auto& head = *reinterpret_cast<const nlmsghdr*>(at);
            if (head.nlmsg_type == NLMSG_DONE || head.nlmsg_type == NLMSG_ERROR) {
                if (const int error = *reinterpret_cast<const int*>(at + sizeof head); error < 0)
                    throw std::system_error(-error, std::generic_category());
                return;
            }
            const auto& found = *reinterpret_cast<const inet_diag_msg*>(at + sizeof head);
            if (found.id.idiag_sport == htons(port) && (with_loopback || !is_at_loopback(found))) inodes.push_back(found.idiag_inode);
            at += NLMSG_ALIGN(head.nlmsg_len);
        }
    }
}

std::vector<std::uint32_t> exposed_sockets(std::uint16_t port, std::uint32_t states) {
    std::vector<std::uint32_t> inodes;
    add_sockets(inodes, AF_INET, port, states, false);
    add_sockets(inodes, AF_INET6, port, states, false);
    return inodes;
}

std::vector<int> own_descendants() {
    std::multimap<int, int> children;
    for_each_numbered("/proc", [&children](int, const char* name, int pid) {
        std::string line, state;
        int parent = 0;
        std::getline(std::ifstream(std::string("/proc/") + name + "/stat"), line);
        std::istringstream(line.substr(line.rfind(')') + 1)) >> state >> parent;
        children.emplace(parent, pid);
    });
    std::vector<int> found{getpid()};
    for (std::size_t i = 0; i < found.size(); ++i) {
        while (const auto child = children.extract(found[i])) found.push_back(child.mapped());
    }
    return {found.rbegin(), found.rend() - 1};
}

/// Returns a copy of a descendant's descriptor for that socket. Throws std::system_error.
descriptor copy_socket(const std::vector<int>& processes, std::uint32_t inode) {
    const std::string wanted = "socket:[" + std::to_string(inode) + "]";
    const auto is_wanted = [&wanted](int folder, const char* name) {
        std::array<char, 32> target{};
        return readlinkat(folder, name, target.data(), target.size() - 1) > 0 && wanted == target.data();
    };
    int error = ESRCH;
    for (const int pid : processes) {
        int number = -1;
        for_each_numbered(("/proc/" + std::to_string(pid) + "/fd").c_str(),
                          [&](int folder, const char* name, int each) { number = number < 0 && is_wanted(folder, name) ? each : number; });
        if (number < 0) continue;
        const descriptor process(static_cast<int>(syscall(SYS_pidfd_open, pid, 0)));
        descriptor copy(process.get() < 0 ? -1 : static_cast<int>(syscall(SYS_pidfd_getfd, process.get(), number, 0)));
        if (copy.get() < 0) error = errno;
        // The number may have been used again.
        if (copy.get() >= 0 && is_wanted(AT_FDCWD, ("/proc/self/fd/" + std::to_string(copy.get())).c_str())) return copy;
    }
    throw std::system_error(error, std::generic_category());
}

/// A filter drops the packets that are not for 127.0.0.1 or ::1. Kernels that reserve filters for root still let a socket be bound to
/// the loopback device. Throws std::system_error.
void limit_to_loopback(const descriptor& listener) {
    constexpr auto ip_header = static_cast<std::uint32_t>(SKF_NET_OFF);
    constexpr std::uint16_t load_word = BPF_LD | BPF_W | BPF_ABS, if_equal = BPF_JMP | BPF_JEQ | BPF_K;
    std::array<sock_filter, 15> code{{{BPF_LD | BPF_B | BPF_ABS, 0, 0, ip_header},
                                      {BPF_ALU | BPF_RSH | BPF_K, 0, 0, 4},
                                      {if_equal, 0, 2, 4},  // the version of IP
                                      {load_word, 0, 0, ip_header + 16},
                                      {if_equal, 8, 9, INADDR_LOOPBACK},
                                      {load_word, 0, 0, ip_header + 24},
                                      {if_equal, 0, 7, 0},
                                      {load_word, 0, 0, ip_header + 28},
                                      {if_equal, 0, 5, 0},
                                      {load_word, 0, 0, ip_header + 32},
                                      {if_equal, 0, 3, 0},
                                      {load_word, 0, 0, ip_header + 36},
                                      {if_equal, 0, 1, 1},
                                      {BPF_RET | BPF_K, 0, 0, UINT32_MAX},
                                      {BPF_RET | BPF_K, 0, 0, 0}}};
    const sock_fprog filter{static_cast<unsigned short>(code.size()), code.data()};
    if (setsockopt(listener.get(), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) != 0 &&
        setsockopt(listener.get(), SOL_SOCKET, SO_BINDTODEVICE, "lo", 2) != 0)
        throw std::system_error(errno, std::generic_category());
}

/// Returns true if there were connections from outside.
bool end_intruders(std::uint16_t port) {
    const std::vector<std::uint32_t> inodes = exposed_sockets(port, (1U << TCP_ESTABLISHED) | (1U << TCP_CLOSE_WAIT));
    const std::vector<int> processes = inodes.empty() ? std::vector<int>() : own_descendants();
    for (const std::uint32_t each : inodes) {
        try {
            if (each != 0) shutdown(copy_socket(processes, each).get(), SHUT_RDWR);
        } catch (const std::system_error&) {
            // It has been closed, or the next check finds it again.
        }
    }
    return !inodes.empty();
}

}  // namespace

bool may_have_listener(std::uint16_t port) try {
    std::vector<std::uint32_t> inodes;
    add_sockets(inodes, AF_INET, port, 1U << TCP_LISTEN, true);
    if (inodes.empty()) add_sockets(inodes, AF_INET6, port, 1U << TCP_LISTEN, true);
    return !inodes.empty();
} catch (const std::system_error&) {
    return true;
}

std::string port_guard::check(std::uint16_t port) try {
    const std::lock_guard lock(m_mutex);
    std::map<std::uint32_t, listener> current;
    std::string failure;
    for (const std::uint32_t inode : exposed_sockets(port, 1U << TCP_LISTEN)) {
        listener& each = current[inode] = m_listeners[inode];
        try {
            if (each.attempts < max_guard_attempts) {
                ++each.attempts;
                limit_to_loopback(copy_socket(own_descendants(), inode));
                each = {max_guard_attempts, {}};
                m_may_have_intruders = true;
            }
        } catch (const std::system_error& e) {
            each.failure = e.code().message();
        }
        if (failure.empty()) failure = each.failure;
    }
    m_listeners = std::move(current);
    if (m_may_have_intruders) m_may_have_intruders = end_intruders(port);
    if (failure.empty()) return {};
    return "the program listens beyond loopback, and its daemon cannot limit that (" + failure +
           "), so other machines can reach it without " + m_bypassed + "; let it listen at 127.0.0.1";
} catch (const std::system_error& e) {
    return "its daemon cannot see where the program listens (" + e.code().message() +
           "); unless that is 127.0.0.1, other machines can reach it without " + m_bypassed;
}

}  // namespace peerd
