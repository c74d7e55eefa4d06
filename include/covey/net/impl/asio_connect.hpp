// Listening, and connecting over TCP.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/net/impl/asio_stream.hpp>

#include <netinet/tcp.h>

#include <memory>
#include <mutex>
#include <utility>

namespace covey::detail {

/// What the network loses is sent again at a steady pace instead of ever more seldom: on a bad one a call would hang for tens of
/// seconds. Kernels that know neither option double the pause up to two minutes.
inline void send_again_soon(int tcp_socket) noexcept {
    constexpr int thin_linear_timeouts = 16;  // TCP_THIN_LINEAR_TIMEOUTS, of Linux: while little is under way
    constexpr int rto_max_ms = 44;            // TCP_RTO_MAX_MS, of Linux 6.15
    const int on = 1;
    // With this the kernel gives a connection up after 27 s; link_config::silence_max is shorter.
    const int longest_ms = 2000;
    static_cast<void>(::setsockopt(tcp_socket, IPPROTO_TCP, thin_linear_timeouts, &on, sizeof on));
    static_cast<void>(::setsockopt(tcp_socket, IPPROTO_TCP, rto_max_ms, &longest_ms, sizeof longest_ms));
}

inline std::unique_ptr<stream_socket> make_tcp_stream(pool& on, asio_tcp_socket socket) {
    std::error_code ignored;
    static_cast<void>(socket.set_option(asio::ip::tcp::no_delay(true), ignored));
    send_again_soon(socket.native_handle());
    const endpoint local = from_asio(socket.local_endpoint(ignored));
    const endpoint remote = from_asio(socket.remote_endpoint(ignored));
    return std::make_unique<held_stream<asio_stream>>(
        std::make_shared<asio_stream>(on, std::move(socket), stream_way::network, local, remote));
}

/// Whoever is told of connections, however they came: of one at a time.
struct shared_accept {
    explicit shared_accept(accept_callback f) : call(std::move(f)) {}
    void operator()(std::unique_ptr<stream_socket> made) {
        const std::lock_guard lock(mutex);
        call(std::move(made));
    }
    std::mutex mutex;
    accept_callback call;
};

/// Listens, and makes streams of what comes.
template <class Protocol>
class asio_acceptor final : public std::enable_shared_from_this<asio_acceptor<Protocol>> {
public:
    using socket = asio::basic_stream_socket<Protocol, asio_executor>;
    using acceptor = asio::basic_socket_acceptor<Protocol, asio_executor>;
    /// Null: the connection is refused.
    using maker = unique_function<std::unique_ptr<stream_socket>(socket)>;

    asio_acceptor(pool& on, acceptor listening, maker make, std::shared_ptr<shared_accept> accepted)
        : m_pool(on), m_acceptor(std::move(listening)), m_retry(on.io()), m_make(std::move(make)), m_accepted(std::move(accepted)) {}

    void start() {
        close_on_exec(m_acceptor.native_handle());
        m_pool.add_io();
        accept();
    }
    void close() noexcept {
        const std::lock_guard lock(m_mutex);
        m_closed = true;
        std::error_code ignored;
        static_cast<void>(m_acceptor.close(ignored));  // at once: nobody else connects, and the port is free
        static_cast<void>(m_retry.cancel());
    }

private:
    void accept() {
        const std::lock_guard lock(m_mutex);
        if (m_closed) {
            m_pool.remove_io();
            return;
        }
        m_acceptor.async_accept([self = this->shared_from_this()](const std::error_code& why, socket made) {
            self->m_pool.on_event();
            bool closed = false;
            {
                const std::lock_guard guard(self->m_mutex);
                closed = self->m_closed;
            }
            if (closed) {
                self->accept();  // ends it
            } else if (!why) {
                if (std::unique_ptr<stream_socket> stream = self->m_make(std::move(made))) (*self->m_accepted)(std::move(stream));
                self->accept();
            } else {
                self->accept_later();
            }
        });
    }
    /// After an error such as "too many open files", which would only repeat at once.
    void accept_later() {
        const std::lock_guard lock(m_mutex);
        m_retry.expires_after(m_closed ? std::chrono::milliseconds(0) : std::chrono::milliseconds(100));
        m_retry.async_wait([self = this->shared_from_this()](const std::error_code&) {
            self->m_pool.on_event();
            self->accept();
        });
    }

    pool& m_pool;
    std::mutex m_mutex;
    bool m_closed = false;
    acceptor m_acceptor;
    asio_timer m_retry;
    maker m_make;
    std::shared_ptr<shared_accept> m_accepted;
};

/// Throws what says why it cannot.
inline asio_tcp_acceptor listen_on(pool& on, const endpoint& local) {
    const auto where = to_asio<asio::ip::tcp>(local);
    asio_tcp_acceptor made(on.io());
    std::error_code why;
    static_cast<void>(made.open(where.protocol(), why));
    if (!why) static_cast<void>(made.set_option(asio::socket_base::reuse_address(true), why));
    if (!why) static_cast<void>(made.bind(where, why));
    if (!why) static_cast<void>(made.listen(asio::socket_base::max_listen_connections, why));
    if (why) throw_bind_error(why, local);
    return made;
}

/// One attempt to connect: the socket and the timer race, the first to come reports.
class asio_connector final : public std::enable_shared_from_this<asio_connector> {
public:
    asio_connector(pool& on, connect_callback done) : m_pool(on), m_socket(on.io()), m_limit(on.io()), m_done(std::move(done)) {}

    void start(const endpoint& to, duration timeout) {
        m_pool.add_io();
        const std::lock_guard lock(m_mutex);
        wait_until(after(m_pool.now(), timeout));
        m_socket.async_connect(to_asio<asio::ip::tcp>(to), [self = shared_from_this()](const std::error_code& why) {
            self->m_pool.on_event();
            self->connected(why);
        });
    }

private:
    /// With the mutex held. Asio's clock counts pauses, so the pool's clock decides.
    void wait_until(time_point deadline) {
        m_limit.expires_after(std::max<duration>(deadline - m_pool.now(), std::chrono::milliseconds(1)));
        m_limit.async_wait([self = shared_from_this(), deadline](const std::error_code& why) {
            self->m_pool.on_event();
            if (why) return;
            const std::lock_guard guard(self->m_mutex);
            if (self->m_decided) return;
            if (self->m_pool.now() < deadline) return self->wait_until(deadline);
            // After a long wait for a CPU, the timer may be reported before a connection that was made in time.
            std::error_code is_unconnected;
            static_cast<void>(self->m_socket.remote_endpoint(is_unconnected));
            if (!is_unconnected) return;
            self->m_timed_out = true;
            std::error_code ignored;
            static_cast<void>(self->m_socket.close(ignored));  // fails the connect, which reports
        });
    }

    void connected(std::error_code why) {
        {
            const std::lock_guard lock(m_mutex);
            m_decided = true;
            static_cast<void>(m_limit.cancel());
            if (m_timed_out) why = std::make_error_code(std::errc::timed_out);
        }
        m_pool.remove_io();
        if (why) {
            m_done(nullptr, to_standard(why));
        } else {
            m_done(make_tcp_stream(m_pool, std::move(m_socket)), {});
        }
        m_done = nullptr;
    }

    pool& m_pool;
    std::mutex m_mutex;
    bool m_decided = false;
    bool m_timed_out = false;
    asio_tcp_socket m_socket;
    asio_timer m_limit;
    connect_callback m_done;
};

}  // namespace covey::detail
