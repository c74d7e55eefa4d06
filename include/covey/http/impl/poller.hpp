// An epoll set that is itself one descriptor in the pool's reactor.
//
// A stream_socket needs a buffer while it waits, reads twice per message and cannot pause. Readiness events avoid all three.
#pragma once

#include <covey/core/detail/descriptor.hpp>
#include <covey/sched/detail/pool_context.hpp>
#include <covey/sched/pool.hpp>

#include <asio/io_context.hpp>
#include <asio/posix/basic_stream_descriptor.hpp>

#include <sys/epoll.h>

#include <array>
#include <memory>
#include <mutex>
#include <span>

namespace covey::http::detail {

using covey::detail::descriptor;

class poll_handler {
public:
    virtual ~poll_handler() = default;
    /// Level-triggered. One poller's calls are serialized and share `buffer`. The handler may remove and destroy itself.
    virtual void on_ready(std::uint32_t events, std::span<char> buffer) noexcept = 0;
};

/// Thread-safe.
class poller : public std::enable_shared_from_this<poller> {
public:
    explicit poller(pool& on) : m_pool(on), m_epoll(::epoll_create1(EPOLL_CLOEXEC)), m_watch(on.io()) {
        if (m_epoll < 0) throw error(errc::overloaded, "http::start: cannot create an epoll set; raise `ulimit -n`");
        m_watch.assign(m_epoll);
    }

    void start() {
        const std::lock_guard lock(m_mutex);
        m_pool.add_io();
        wait();
    }
    /// No handler runs after this returns.
    void stop() noexcept {
        const std::lock_guard lock(m_mutex);
        m_is_stopped = true;
        std::error_code ignored;
        static_cast<void>(m_watch.cancel(ignored));  // NOLINT(bugprone-unused-return-value)
    }

    /// `operation` is one of epoll_ctl. Returns false if that fails.
    bool control(int operation, int socket, std::uint32_t events, poll_handler* handler) const noexcept {
        epoll_event entry{};
        entry.events = events;
        entry.data.ptr = handler;
        return ::epoll_ctl(m_epoll, operation, socket, &entry) == 0;
    }

private:
    void wait() {
        m_watch.async_wait(asio::posix::descriptor_base::wait_read, [self = shared_from_this()](const std::error_code&) { self->poll(); });
    }

    void poll() {
        m_pool.on_event();
        const std::lock_guard lock(m_mutex);
        if (m_is_stopped) return m_pool.remove_io();
        std::array<epoll_event, 64> ready;
        const int count = ::epoll_wait(m_epoll, ready.data(), static_cast<int>(ready.size()), 0);
        for (const epoll_event& each : std::span(ready).first(count > 0 ? static_cast<std::size_t>(count) : 0))
            static_cast<poll_handler*>(each.data.ptr)->on_ready(each.events, m_buffer);
        wait();
    }

    pool& m_pool;
    const int m_epoll;  // owned by m_watch
    std::mutex m_mutex;
    asio::posix::basic_stream_descriptor<asio::io_context::executor_type> m_watch;
    bool m_is_stopped = false;
    std::array<char, std::size_t{64} * 1024> m_buffer;
};

}  // namespace covey::http::detail
