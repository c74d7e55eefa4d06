// A connection over a socket, whatever its kind.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/net/impl/after_others.hpp>
#include <covey/net/impl/asio_sockets.hpp>
#include <covey/sched/pool.hpp>

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <memory>
#include <mutex>
#include <utility>

namespace covey::detail {

class asio_stream final : public std::enable_shared_from_this<asio_stream> {
public:
    asio_stream(pool& on, asio_any_socket socket, stream_way over, const endpoint& local, const endpoint& remote)
        : m_pool(on), m_socket(std::move(socket)), m_way(over), m_local(local), m_remote(remote) {
        std::error_code ignored;
        static_cast<void>(m_socket.non_blocking(true, ignored));
        close_on_exec(m_socket.native_handle());
    }

    void start(std::shared_ptr<stream_handler> handler) {
        bool missed = false;
        {
            const std::lock_guard lock(m_mutex);
            m_handler = std::move(handler);
            missed = std::exchange(m_missed, false);
        }
        m_pool.add_io();
        if (missed) wait_writable();
        read();
    }

    std::size_t write_both(bytes_view first, bytes_view second) noexcept {
        const std::size_t all = first.size() + second.size();
        std::size_t written = 0;
        while (written < all) {
            const ssize_t n = write_once(first.subspan(std::min(written, first.size())),
                                         second.subspan(written > first.size() ? written - first.size() : 0));
            if (n >= 0) {
                written += static_cast<std::size_t>(n);
            } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
                wait_writable();
                break;
            } else if (errno != EINTR) {
                close();  // the reader reports it
                return all;
            }
        }
        return written;
    }

    void end_writing() noexcept {
        const std::lock_guard lock(m_mutex);
        std::error_code ignored;
        if (!m_closed) static_cast<void>(m_socket.shutdown(asio::socket_base::shutdown_send, ignored));
    }
    void close() noexcept {
        const std::lock_guard lock(m_mutex);
        if (std::exchange(m_closed, true)) return;
        std::error_code ignored;
        static_cast<void>(m_socket.shutdown(asio::socket_base::shutdown_both, ignored));
        static_cast<void>(m_socket.cancel(ignored));
    }
    stream_way way() const noexcept { return m_way; }
    endpoint local() const noexcept { return m_local; }
    endpoint remote() const noexcept { return m_remote; }

    /// The kernel's minimum, which does not include the time that either process waits for a CPU.
    duration round_trip() noexcept {
        // The C library's tcp_info may end before this field, and the kernel's header conflicts with it.
        constexpr std::size_t min_rtt_index = 148 / sizeof(std::uint32_t);
        std::array<std::uint32_t, min_rtt_index + 1> info{};
        socklen_t size = sizeof info;
        if (::getsockopt(m_socket.native_handle(), IPPROTO_TCP, TCP_INFO, info.data(), &size) != 0 || info.back() == UINT32_MAX) return {};
        return std::chrono::microseconds(info.back());
    }

private:
    ssize_t write_once(bytes_view first, bytes_view second) noexcept {
        const int socket = m_socket.native_handle();
        if (second.empty()) return ::send(socket, first.data(), first.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
        if (first.empty()) return ::send(socket, second.data(), second.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
        std::array<iovec, 2> both{};
        both[0] = {const_cast<std::byte*>(first.data()), first.size()};
        both[1] = {const_cast<std::byte*>(second.data()), second.size()};
        msghdr message{};
        message.msg_iov = both.data();
        message.msg_iovlen = both.size();
        return ::sendmsg(socket, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    }

    void read() {
        const std::span<std::byte> into = m_handler->read_buffer();
        std::unique_lock lock(m_mutex);
        if (m_closed) {
            lock.unlock();
            finish({});
            return;
        }
        m_socket.async_read_some(
            asio::buffer(into.data(), into.size()), [self = shared_from_this()](const std::error_code& why, std::size_t n) {
                self->m_pool.on_event();
                if (why) {
                    self->finish(why == asio::error::eof || why == asio::error::operation_aborted ? std::error_code{} : to_standard(why));
                } else {
                    self->m_handler->on_read(n);
                    self->m_read_again.post(self->m_pool, self);
                }
            });
    }

    void wait_writable() noexcept {
        const std::lock_guard lock(m_mutex);
        if (m_closed || std::exchange(m_waiting, true)) return;
        m_socket.async_wait(asio::socket_base::wait_write, [self = shared_from_this()](const std::error_code& why) {
            self->m_pool.on_event();
            std::shared_ptr<stream_handler> handler;
            {
                const std::lock_guard guard(self->m_mutex);
                self->m_waiting = false;
                handler = self->m_handler;
                if (!handler) self->m_missed = true;  // start() asks again
            }
            if (!why && handler) handler->on_writable();
        });
    }

    void finish(const std::error_code& why) {
        close();
        std::shared_ptr<stream_handler> handler;
        {
            const std::lock_guard lock(m_mutex);
            handler = std::exchange(m_handler, nullptr);
        }
        m_pool.remove_io();
        handler->on_closed(why);
    }

    pool& m_pool;
    after_others<asio_stream, &asio_stream::read> m_read_again;
    std::mutex m_mutex;
    bool m_closed = false;
    bool m_waiting = false;
    bool m_missed = false;  // there was room, and no handler yet to tell it to
    asio_any_socket m_socket;
    std::shared_ptr<stream_handler> m_handler;
    const stream_way m_way;
    const endpoint m_local;
    const endpoint m_remote;
};

/// What whoever uses a connection holds of it.
template <class Stream>
class held_stream final : public stream_socket {
public:
    explicit held_stream(std::shared_ptr<Stream> impl, std::int32_t process = 0) noexcept : m_impl(std::move(impl)), m_process(process) {}
    ~held_stream() override { m_impl->close(); }
    void start(std::shared_ptr<stream_handler> handler) override { m_impl->start(std::move(handler)); }
    std::size_t write_some(bytes_view bytes) noexcept override { return m_impl->write_both(bytes, {}); }
    std::size_t write_both(bytes_view first, bytes_view second) noexcept override { return m_impl->write_both(first, second); }
    void end_writing() noexcept override { m_impl->end_writing(); }
    void close() noexcept override { m_impl->close(); }
    stream_way way() const noexcept override { return m_impl->way(); }
    std::int32_t process() const noexcept override { return m_process; }
    endpoint local() const override { return m_impl->local(); }
    endpoint remote() const override { return m_impl->remote(); }
    duration round_trip() const noexcept override { return m_impl->round_trip(); }

private:
    std::shared_ptr<Stream> m_impl;
    const std::int32_t m_process;
};

}  // namespace covey::detail
