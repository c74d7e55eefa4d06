#include <peerd/relay/sockets.hpp>

#include <peerd/relay/replica_ports.hpp>

#include <algorithm>
#include <cerrno>
#include <system_error>

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/resource.h>
#include <sys/socket.h>

namespace peerd::relaying {

namespace {

using parsed_address = std::unique_ptr<addrinfo, void (*)(addrinfo*)>;

/// Returns null unless it is "IP:PORT".
parsed_address parse_address(const std::string& address) {
    const std::size_t colon = address.rfind(':');
    std::string host = address.substr(0, colon);
    std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
    addrinfo hints{};
    hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
    hints.ai_socktype = SOCK_STREAM;
    addrinfo* found = nullptr;
    const bool is_valid = getaddrinfo(host.c_str(), address.substr(colon + 1).c_str(), &hints, &found) == 0;
    return {is_valid ? found : nullptr, freeaddrinfo};
}

void set_option(const descriptor& socket, int level, int name, int value) { setsockopt(socket.get(), level, name, &value, sizeof value); }

descriptor open_socket(const addrinfo& address) {
    descriptor opened(socket(address.ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (opened) set_option(opened, IPPROTO_TCP, TCP_NODELAY, 1);
    return opened;
}

/// Accepted sockets inherit its options.
descriptor open_listener(const std::string& address) {
    const parsed_address at = parse_address(address);
    if (!at) throw std::runtime_error("cannot listen at " + address + ": it is not an IP address with a port");
    descriptor opened = open_socket(*at);
    if (opened) set_option(opened, SOL_SOCKET, SO_REUSEADDR, 1);
    if (!opened || bind(opened.get(), at->ai_addr, at->ai_addrlen) != 0 || listen(opened.get(), SOMAXCONN) != 0)
        throw std::system_error(errno, std::generic_category(), "cannot listen at " + address);
    // The stream of a client that has vanished must not keep a replica busy for hours.
    keep_alive(opened, 65s, 6s);
    return opened;
}

/// Raises the process's limit once, and returns it.
std::size_t max_descriptors() {
    static const std::size_t count = [] {
        constexpr rlim_t wanted = 65536;
        rlimit limit{};
        getrlimit(RLIMIT_NOFILE, &limit);
        const rlimit raised{std::min(wanted, limit.rlim_max), limit.rlim_max};
        if (raised.rlim_cur > limit.rlim_cur && setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
        return std::min(limit.rlim_cur, wanted);
    }();
    return count;
}

descriptor dial_with_key(const std::string& address, const std::string& key) {
    const parsed_address to = parse_address(address);
    descriptor opened = to ? open_socket(*to) : descriptor();
    set_tcp_key(opened.get(), key);
    if (opened && connect(opened.get(), to->ai_addr, to->ai_addrlen) != 0 && errno != EINPROGRESS) opened.reset();
    return opened;
}

}  // namespace

descriptor dial(const std::string& address) { return dial_with_key(address, {}); }
descriptor dial(std::uint16_t port) { return dial_with_key("127.0.0.1:" + std::to_string(port), replica_key_of(port)); }

void keep_alive(const descriptor& socket, std::chrono::seconds after, std::chrono::seconds interval) {
    set_option(socket, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(socket, IPPROTO_TCP, TCP_KEEPIDLE, static_cast<int>(after.count()));
    set_option(socket, IPPROTO_TCP, TCP_KEEPINTVL, static_cast<int>(interval.count()));
}

listener::listener(reactor& loop, const std::string& address, connection_limit& limit, std::function<void(accepted_socket)> on_accept)
    : activity(loop), m_socket(*this, open_listener(address)), m_limit(limit), m_on_accept(std::move(on_accept)) {
    sockaddr_storage bound{};
    socklen_t size = sizeof bound;
    if (m_socket.get() < 0 || getsockname(m_socket.get(), reinterpret_cast<sockaddr*>(&bound), &size) != 0)
        throw std::system_error(errno, std::generic_category(), "cannot listen at " + address);
    char port[NI_MAXSERV] = "";
    getnameinfo(reinterpret_cast<sockaddr*>(&bound), size, nullptr, 0, port, sizeof port, NI_NUMERICSERV);
    m_address = address.substr(0, address.rfind(':') + 1) + port;
}

listener::~listener() { shutdown(m_socket.get(), SHUT_RD); }  // a forked child may still have a copy

void listener::close() {
    finish();
    while (accept_one()) {}
}

void listener::step() {
    repeat([this] { return accept_one(); });
}

bool listener::accept_one() {
    const bool is_full = m_limit.used >= max_descriptors() / m_limit.divisor;
    sockaddr_storage from{};
    socklen_t size = sizeof from;
    descriptor client(is_full ? -1 : accept4(m_socket.get(), reinterpret_cast<sockaddr*>(&from), &size, SOCK_NONBLOCK | SOCK_CLOEXEC));
    if (!client) {
        if (is_full || errno != EAGAIN) wake_by(loop().now() + 20ms);
        return false;
    }
    char text[128] = "";
    getnameinfo(reinterpret_cast<sockaddr*>(&from), size, text, sizeof text, nullptr, 0, NI_NUMERICHOST);
    std::string host = text;
    if (host.starts_with("::ffff:") && host.find('.') != std::string::npos) host.erase(0, host.rfind(':') + 1);
    ++m_limit.used;
    m_on_accept({std::move(client), std::move(host), accepted_socket::permit(&m_limit)});
    return true;
}

}  // namespace peerd::relaying
