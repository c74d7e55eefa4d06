// Published ports. A socket of the host never enters the sandbox, where it could be reconnected to any of the host's addresses.
#include <covey/process/impl/sandboxes/box.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/when_all.hpp>

#include <netinet/in.h>
#include <netinet/tcp.h>

#include <system_error>

namespace covey::detail::processes {
namespace {

constexpr std::size_t max_ports = 16, max_connections = 256;

union socket_address {
    sockaddr any;
    sockaddr_in v4;
    sockaddr_in6 v6;
};

/// Sets the port of `address` if it has none.
descriptor listen_at(endpoint& address) {
    socket_address at{.v6 = {}};
    socklen_t size = address.is_v4() ? sizeof at.v4 : sizeof at.v6;
    if (address.is_v4()) {
        at.v4 = {.sin_family = AF_INET, .sin_port = htons(address.port), .sin_addr = {}, .sin_zero = {}};
        std::memcpy(&at.v4.sin_addr, address.address.data() + 12, 4);
    } else {
        at.v6.sin6_family = AF_INET6;
        at.v6.sin6_port = htons(address.port);
        std::memcpy(&at.v6.sin6_addr, address.address.data(), 16);
    }
    descriptor listener(::socket(at.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const int yes = 1;
    if (!listener || ::setsockopt(listener.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) != 0 ||
        ::setsockopt(listener.get(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes) != 0 || ::bind(listener.get(), &at.any, size) != 0 ||
        ::listen(listener.get(), SOMAXCONN) != 0 || ::getsockname(listener.get(), &at.any, &size) != 0) {
        const std::string cause = std::generic_category().message(errno);
        throw sandbox_error("cannot publish a port at " + to_string(address) + ": " + cause);
    }
    address.port = ntohs(address.is_v4() ? at.v4.sin_port : at.v6.sin6_port);
    return listener;
}

task<void> pass_on(async_file* from, async_file* to) {
    for (std::string piece;; piece.clear()) {
        co_await from->wait();
        if (from->read_now(piece) == reception::closed) break;
        if (!co_await to->write(piece)) break;
    }
    ::shutdown(to->get(), SHUT_WR);
}

task<void> close_at_end(std::shared_ptr<box> sandbox, std::shared_ptr<async_file> listener) {
    co_await sandbox->wait();
    listener->close();
}

}  // namespace

task<std::uint16_t> box::publish(std::uint16_t port, endpoint address) {
    if (m_reason) throw sandbox_error("cannot publish a port: the sandbox has ended");
    if (m_ports == max_ports) throw sandbox_error("cannot publish a port: a sandbox has at most " + std::to_string(max_ports));
    const auto listener = std::make_shared<async_file>();
    listener->open(listen_at(address));
    ++m_ports;
    in_background(close_at_end(shared_from_this(), listener));
    in_background(accept_connections(shared_from_this(), listener, port));
    co_return address.port;
}

task<void> box::accept_connections(std::shared_ptr<box> self, std::shared_ptr<async_file> listener, std::uint16_t port) {
    constexpr duration pause = std::chrono::milliseconds(20);
    scope connections;
    while (*listener) {
        co_await listener->wait();
        descriptor client(self->m_connections < max_connections ? ::accept4(listener->get(), nullptr, nullptr, SOCK_CLOEXEC) : -1);
        if (client) {
            ++self->m_connections;
            connections.spawn(self->forward(std::move(client), port));
        } else {
            co_await schedule_after(pause);  // others wait in the kernel's backlog
        }
    }
    connections.request_stop();
    co_await connections.join();
}

task<void> box::forward(descriptor client, std::uint16_t port) {
    try {
        async_file outside, inside;
        descriptor_pair ends = socket_pair(SOCK_STREAM);
        outside.open(std::move(client));
        inside.open(std::move(ends.own));
        std::vector<descriptor> given;
        given.push_back(std::move(ends.other));
        co_await send(message{.type = message_type::connect, .values = {port}}, std::move(given));
        co_await when_all(pass_on(&outside, &inside), pass_on(&inside, &outside));
    } catch (const std::exception&) {}  // the client sees its connection close
    --m_connections;
}

}  // namespace covey::detail::processes
