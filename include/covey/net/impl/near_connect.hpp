// Listening for processes of this machine, and connecting to them without the network.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/net/impl/asio_connect.hpp>
#include <covey/net/impl/near.hpp>
#include <covey/net/impl/near_stream.hpp>
#include <covey/sched/detail/host_load.hpp>

#include <asio/local/stream_protocol.hpp>

#include <poll.h>

#include <memory>
#include <mutex>
#include <utility>

namespace covey::detail {

using near_acceptor = asio_acceptor<asio::local::stream_protocol>;
using near_socket = near_acceptor::socket;

struct memory_release {
    void operator()(memory_watch* place) const noexcept { pool::free_memory(*place); }
};
/// The place in the pool, until a stream has it.
using reserved_memory = std::unique_ptr<memory_watch, memory_release>;

inline std::unique_ptr<stream_socket> make_memory_stream(pool& on, reserved_memory place, shared_rings rings, near_socket bell,
                                                         const endpoint& local, const endpoint& remote) {
    const std::int32_t process = process_behind(bell.native_handle());
    auto stream = std::make_shared<memory_stream>(on, *place.release(), std::move(rings), std::move(bell), local, remote);
    return std::make_unique<held_stream<memory_stream>>(std::move(stream), process);
}

inline std::unique_ptr<stream_socket> make_local_stream(pool& on, near_socket socket, const endpoint& local, const endpoint& remote) {
    const std::int32_t process = process_behind(socket.native_handle());
    return std::make_unique<held_stream<asio_stream>>(
        std::make_shared<asio_stream>(on, std::move(socket), stream_way::local_socket, local, remote), process);
}

/// An address of this machine with the port unsaid.
inline endpoint without_port(endpoint e) noexcept {
    e.port = 0;
    return e;
}

/// What comes from a process of this machine. Null: it is another user's, or it has gone.
inline std::unique_ptr<stream_socket> accept_near(pool& on, near_socket socket, const endpoint& bound, stream_way shortest,
                                                  near_counts& counts) {
    close_on_exec(socket.native_handle());
    if (!is_same_user(socket.native_handle())) {
        ++counts.other_user;
        return nullptr;
    }
    near_greeting greeting;
    if (shortest == stream_way::memory) {
        reserved_memory place(on.reserve_memory());
        descriptor memory;
        shared_rings rings = place ? shared_rings::make(memory) : shared_rings();
        if (rings) {
            greeting.ring_bytes = shared_rings::ring_bytes;
            if (!greeting.send(socket.native_handle(), memory)) return nullptr;
            ++counts.over_memory;
            return make_memory_stream(on, std::move(place), std::move(rings), std::move(socket), bound, without_port(bound));
        }
    }
    if (!greeting.send(socket.native_handle(), descriptor())) return nullptr;
    ++counts.over_local_socket;
    return make_local_stream(on, std::move(socket), bound, without_port(bound));
}

/// Null: somebody has that name already.
inline std::shared_ptr<near_acceptor> listen_near(pool& on, const endpoint& bound, stream_way shortest,
                                                  const std::shared_ptr<near_counts>& counts, std::shared_ptr<shared_accept> accepted) {
    near_acceptor::acceptor listening(on.io());
    std::error_code why;
    static_cast<void>(listening.open(asio::local::stream_protocol(), why));
    if (!why) static_cast<void>(listening.bind(asio::local::stream_protocol::endpoint(near_name(bound)), why));
    if (!why) static_cast<void>(listening.listen(asio::socket_base::max_listen_connections, why));
    if (why) return nullptr;
    const auto make = [&on, bound, shortest, counts](near_socket socket) {
        return accept_near(on, std::move(socket), bound, shortest, *counts);
    };
    return std::make_shared<near_acceptor>(on, std::move(listening), make, std::move(accepted));
}

/// One attempt: a local socket, then the greeting of who accepts. Where anything is not as it should be, the network is asked.
class near_connector final : public std::enable_shared_from_this<near_connector> {
public:
    near_connector(pool& on, const endpoint& to, time_point until, std::shared_ptr<near_counts> counts, connect_callback done)
        : m_pool(on), m_to(to), m_until(until), m_counts(std::move(counts)), m_socket(on.io()), m_limit(on.io()), m_done(std::move(done)) {}

    static void start(pool& on, const endpoint& to, duration timeout, stream_way shortest, std::shared_ptr<near_counts> counts,
                      connect_callback done) {
        const auto self = std::make_shared<near_connector>(on, to, after(on.now(), timeout), std::move(counts), std::move(done));
        if (self->reach(shortest)) {
            self->wait(std::min<duration>(timeout, greeting_after));
        } else {
            self->ask_network();
        }
    }

private:
    /// Who accepts greets at once; a process that is stopped, or too busy for that, is one for the network's timeouts.
    static constexpr duration greeting_after = std::chrono::milliseconds(300);

    /// False: nobody of this user listens here.
    bool reach(stream_way shortest) {
        descriptor fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        const asio::local::stream_protocol::endpoint name(near_name(m_to));
        if (!fd || ::connect(fd.get(), name.data(), static_cast<socklen_t>(name.size())) != 0) return false;
        if (!is_same_user(fd.get())) {
            ++m_counts->other_user;
            return false;
        }
        if (shortest == stream_way::memory) m_place.reset(m_pool.reserve_memory());
        std::error_code why;
        static_cast<void>(m_socket.assign(asio::local::stream_protocol(), fd.get(), why));
        if (why) return false;
        static_cast<void>(fd.release());
        return true;
    }

    void wait(duration limit) {
        m_pool.add_io();
        const std::lock_guard lock(m_mutex);
        give_up_after(limit);
        wait_for_greeting();
    }

    /// With the mutex held.
    void wait_for_greeting() {
        m_socket.async_wait(asio::socket_base::wait_read, [self = shared_from_this()](const std::error_code& why) {
            self->m_pool.on_event();
            self->greeted(!why);
        });
    }

    bool is_readable() {
        pollfd watched{m_socket.native_handle(), POLLIN, 0};
        return ::poll(&watched, 1, 0) > 0;
    }

    /// With the mutex held. On an overloaded host, a second connection would only add to the load.
    void give_up_after(duration limit) {
        m_limit.expires_after(limit);
        m_limit.async_wait([self = shared_from_this()](const std::error_code& why) {
            self->m_pool.on_event();
            const std::lock_guard guard(self->m_mutex);
            if (why || self->m_decided) return;
            if (self->m_pool.now() < self->m_until && is_host_overloaded()) return self->give_up_after(overload_check_interval);
            self->m_has_expired = true;
            std::error_code ignored;
            static_cast<void>(self->m_socket.cancel(ignored));
        });
    }

    void greeted(bool in_time) {
        {
            const std::lock_guard lock(m_mutex);
            // Asio may report an event of a closed socket to the next one that it registers.
            if (in_time && !m_has_expired && !is_readable()) return wait_for_greeting();
            m_decided = true;
            static_cast<void>(m_limit.cancel());
        }
        m_pool.remove_io();
        // After a long wait for a CPU, the timer may be reported before a greeting that has arrived.
        std::unique_ptr<stream_socket> made = make_stream();
        if (made == nullptr) {
            ++m_counts->failed;
            std::error_code ignored;
            static_cast<void>(m_socket.close(ignored));
            return ask_network();
        }
        m_done(std::move(made), {});
        m_done = nullptr;
    }

    std::unique_ptr<stream_socket> make_stream() {
        near_greeting greeting;
        descriptor memory;
        if (!greeting.receive(m_socket.native_handle(), memory)) return nullptr;
        if (greeting.ring_bytes == 0) {
            ++m_counts->over_local_socket;
            return make_local_stream(m_pool, std::move(m_socket), without_port(m_to), m_to);
        }
        if (!memory || greeting.ring_bytes != shared_rings::ring_bytes || !m_place) return nullptr;
        shared_rings rings = shared_rings::map(memory);
        if (!rings) return nullptr;
        ++m_counts->over_memory;
        return make_memory_stream(m_pool, std::move(m_place), std::move(rings), std::move(m_socket), without_port(m_to), m_to);
    }

    void ask_network() {
        const duration left = std::max<duration>(m_until - m_pool.now(), std::chrono::milliseconds(1));
        std::make_shared<asio_connector>(m_pool, std::move(m_done))->start(m_to, left);
    }

    pool& m_pool;
    const endpoint m_to;
    const time_point m_until;
    const std::shared_ptr<near_counts> m_counts;
    reserved_memory m_place;
    std::mutex m_mutex;
    bool m_decided = false;
    bool m_has_expired = false;
    near_socket m_socket;
    asio_timer m_limit;
    connect_callback m_done;
};

}  // namespace covey::detail
