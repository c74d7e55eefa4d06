// One connection to a published port, inside the sandbox.
#pragma once

#include <covey/process/impl/protocol.hpp>

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>

namespace covey::detail::processes::agent {

/// Copies bytes both ways between a socket of the host and a port of the sandbox's loopback interface. It never blocks.
class relay {
public:
    relay(descriptor outside, std::uint16_t port) {
        m_sides[0].socket = std::move(outside);
        m_sides[1].socket = descriptor(::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_port = htons(port);
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        const int yes = 1;
        ::setsockopt(m_sides[1].socket.get(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
        m_has_failed =
            ::connect(m_sides[1].socket.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) != 0 && errno != EINPROGRESS;
    }

    /// Adds two entries.
    void watch(std::vector<pollfd>& events) const {
        for (std::size_t i = 0; i < 2; ++i) {
            const int wanted = (m_sides[i].wants_input() ? POLLIN : 0) | (m_sides[1 - i].unsent.empty() ? 0 : POLLOUT);
            events.push_back({wanted != 0 ? m_sides[i].socket.get() : -1, static_cast<short>(wanted), 0});
        }
    }

    void update() {
        for (std::size_t i = 0; i < 2 && !m_has_failed; ++i) pass_on(m_sides[i], m_sides[1 - i].socket.get());
    }
    bool has_ended() const noexcept { return m_has_failed || (m_sides[0].is_at_end && m_sides[1].is_at_end); }

private:
    struct side {
        descriptor socket;
        std::string unsent;  // read from this side
        bool is_at_end = false;
        bool wants_input() const noexcept { return unsent.empty() && !is_at_end; }
    };

    void pass_on(side& from, int to) {
        if (from.wants_input()) {
            from.unsent.resize(1 << 15);
            const ssize_t size = ::recv(from.socket.get(), from.unsent.data(), from.unsent.size(), MSG_DONTWAIT);
            m_has_failed = size < 0 && errno != EAGAIN;
            from.unsent.resize(size > 0 ? static_cast<std::size_t>(size) : 0);
            from.is_at_end = size == 0;
            if (from.is_at_end) ::shutdown(to, SHUT_WR);
        }
        if (from.unsent.empty()) return;
        const ssize_t size = ::send(to, from.unsent.data(), from.unsent.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
        if (size >= 0) {
            from.unsent.erase(0, static_cast<std::size_t>(size));
        } else if (errno != EAGAIN) {
            // The receiver is gone, but its answer may still be unread.
            from.unsent.clear();
            from.is_at_end = true;
        }
    }

    std::array<side, 2> m_sides;
    bool m_has_failed = false;
};

}  // namespace covey::detail::processes::agent
