// The listening socket of a server.
#pragma once

#include <covey/http/impl/poller.hpp>
#include <covey/http/impl/text.hpp>
#include <covey/http/options.hpp>
#include <covey/net/impl/asio_sockets.hpp>

#include <netinet/tcp.h>
#include <sys/socket.h>

namespace covey::http::detail {

/// Thread-safe. It must outlive the poller's `stop`.
class listener final : poll_handler {
public:
    using callback = unique_function<void(descriptor, const endpoint&)>;

    /// Returns the address that the settings ask for, without binding it.
    static endpoint address_of(const settings& from) {
        return from.listening_socket >= 0 ? local_address(from.listening_socket) : endpoint::parse(from.bind);
    }

    explicit listener(const settings& from)
        : m_is_adopted(from.listening_socket >= 0),
          m_socket(m_is_adopted ? ::fcntl(from.listening_socket, F_DUPFD_CLOEXEC, 0) : open(from).release()),
          m_address(local_address(m_socket.get())) {
        ::fcntl(m_socket.get(), F_SETFL, ::fcntl(m_socket.get(), F_GETFL) | O_NONBLOCK);
    }

    const endpoint& address() const noexcept { return m_address; }

    /// The calls of `accepted` are serialized.
    void start(poller& on, callback accepted) {
        m_poller = &on;
        m_accepted = std::move(accepted);
        resume();
    }
    /// Accepts again after the process ran out of descriptors.
    void resume() noexcept {
        const std::lock_guard lock(m_mutex);
        if (!m_is_watched) m_is_watched = m_poller->control(EPOLL_CTL_ADD, m_socket.get(), EPOLLIN, this);
    }
    void close() noexcept {
        const std::lock_guard lock(m_mutex);
        if (!m_is_adopted) accept(SOMAXCONN);  // closing would reset the queued connections
        pause();
        m_socket.reset();
    }

private:
    static bool enable(int socket, int level, int option) noexcept {
        const int yes = 1;
        return ::setsockopt(socket, level, option, &yes, sizeof yes) == 0;
    }

    static descriptor open(const settings& from) {
        const endpoint local = address_of(from);
        const auto where = covey::detail::to_asio<asio::ip::tcp>(local);
        descriptor made(::socket(where.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0));
        // With SO_REUSEPORT, port 0 may pick the port of an unrelated server.
        const bool shares = from.reuse_port && local.port != 0;
        if (!made || !enable(made.get(), SOL_SOCKET, SO_REUSEADDR) || (shares && !enable(made.get(), SOL_SOCKET, SO_REUSEPORT)) ||
            ::bind(made.get(), where.data(), static_cast<socklen_t>(where.size())) != 0 || ::listen(made.get(), SOMAXCONN) != 0)
            covey::detail::throw_bind_error(std::error_code(errno, std::generic_category()), local);
        return made;
    }

    static endpoint local_address(int socket) {
        asio::ip::tcp::endpoint where;
        auto size = static_cast<socklen_t>(where.capacity());
        int listens = 0;
        socklen_t flag_size = sizeof listens;
        if (::getsockopt(socket, SOL_SOCKET, SO_ACCEPTCONN, &listens, &flag_size) != 0 || listens == 0 ||
            ::getsockname(socket, where.data(), &size) != 0 || (where.data()->sa_family != AF_INET && where.data()->sa_family != AF_INET6))
            throw error(errc::bad_argument, concat({"http::start: descriptor ", socket, " is not a listening TCP socket; call listen()"}));
        return covey::detail::from_asio(where);
    }

    void on_ready(std::uint32_t, std::span<char>) noexcept override {
        const std::lock_guard lock(m_mutex);
        if (m_socket) accept(64);
    }

    void accept(int max_count) noexcept {
        for (int i = 0; i < max_count; ++i) {
            asio::ip::tcp::endpoint from;
            auto size = static_cast<socklen_t>(from.capacity());
            descriptor socket(::accept4(m_socket.get(), from.data(), &size, SOCK_NONBLOCK | SOCK_CLOEXEC));
            if (!socket) {
                if (errno != EAGAIN && errno != ECONNABORTED && errno != EINTR) pause();
                return;
            }
            enable(socket.get(), IPPROTO_TCP, TCP_NODELAY);
            try {
                m_accepted(std::move(socket), covey::detail::from_asio(from));
            } catch (const std::bad_alloc&) {
                return pause();
            }
        }
    }

    void pause() noexcept {
        if (std::exchange(m_is_watched, false)) m_poller->control(EPOLL_CTL_DEL, m_socket.get(), 0, nullptr);
    }

    const bool m_is_adopted;
    descriptor m_socket;
    const endpoint m_address;
    poller* m_poller = nullptr;
    callback m_accepted;
    std::mutex m_mutex;
    bool m_is_watched = false;
};

}  // namespace covey::http::detail
