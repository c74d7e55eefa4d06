// A connection to another process of this machine through memory that both share.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/net/impl/after_others.hpp>
#include <covey/net/impl/asio_sockets.hpp>
#include <covey/net/impl/near.hpp>
#include <covey/sched/pool.hpp>

#include <array>
#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

namespace covey::detail {

/// The bytes go through two rings. The socket is the bell: a byte on it wakes who sleeps, and its end is that of the other side.
///
/// It is kept alive by the operation that listens to the bell, and from the end of that until `finish` by itself.
class memory_stream final : public memory_handler, public std::enable_shared_from_this<memory_stream> {
public:
    memory_stream(pool& on, memory_watch& place, shared_rings rings, asio_any_socket bell, const endpoint& local, const endpoint& remote)
        : m_pool(on),
          m_place(&place),
          m_rings(std::move(rings)),
          m_writer(m_rings.writer()),
          m_reader(m_rings.reader()),
          m_bell(std::move(bell)),
          m_local(local),
          m_remote(remote) {
        std::error_code ignored;
        static_cast<void>(m_bell.non_blocking(true, ignored));
    }
    ~memory_stream() {
        if (m_place != nullptr) pool::free_memory(*m_place);
    }

    void start(std::shared_ptr<stream_handler> handler) {
        memory_watch& place = *m_place;
        {
            const std::lock_guard lock(m_mutex);
            m_handler = std::move(handler);
        }
        m_pool.add_io();
        const std::shared_ptr<memory_stream> self = shared_from_this();
        listen();
        m_pool.watch_memory(place, m_rings.watched(), m_reader.place(), *this);
    }

    std::size_t write_both(bytes_view first, bytes_view second) noexcept {
        const std::size_t all = first.size() + second.size();
        for (std::size_t written = 0;;) {
            if (m_closed.load(std::memory_order_relaxed)) return all;
            const net::ring_writer::outcome now = m_writer.write(first, second);
            if (now.is_to_ring) ring();
            written += now.bytes;
            if (written == all) return all;
            if (m_writer.is_broken()) {
                close();  // the reader reports it
                return all;
            }
            const std::size_t of_first = std::min(now.bytes, first.size());
            first = first.subspan(of_first);
            second = second.subspan(now.bytes - of_first);
            m_waits.store(true, std::memory_order_relaxed);
            full_fence();
            // The bell may have rung before that.
            if (!m_writer.may_go_on()) return written;
        }
    }

    void end_writing() noexcept {
        const std::lock_guard lock(m_mutex);
        std::error_code ignored;
        if (!m_closed.load(std::memory_order_relaxed)) static_cast<void>(m_bell.shutdown(asio::socket_base::shutdown_send, ignored));
    }
    void close() noexcept {
        const std::lock_guard lock(m_mutex);
        if (m_closed.exchange(true)) return;
        std::error_code ignored;
        static_cast<void>(m_bell.shutdown(asio::socket_base::shutdown_both, ignored));
        static_cast<void>(m_bell.cancel(ignored));
    }
    stream_way way() const noexcept { return stream_way::memory; }
    endpoint local() const noexcept { return m_local; }
    endpoint remote() const noexcept { return m_remote; }
    static duration round_trip() noexcept { return {}; }

private:
    static constexpr std::size_t read_at_once = net::ring_step_bytes;  // so that the other side can write meanwhile

    std::optional<std::uint64_t> on_memory() noexcept override {
        // In this order: what was written before the end is there.
        const bool has_ended = m_ended.load(std::memory_order_acquire), has_rung = m_has_rung.load(std::memory_order_acquire);
        for (std::size_t left = m_reader.available(); left != 0 && !m_closed.load(std::memory_order_relaxed);) {
            const std::span<std::byte> room = m_handler->read_buffer();
            const std::size_t n = std::min({left, room.size(), read_at_once});
            if (m_reader.read(room.first(n))) ring();
            left -= n;
            m_handler->on_read(n);
        }
        const bool is_broken = m_reader.is_broken() || m_writer.is_broken();
        if (!has_ended && !is_broken && !m_closed.load(std::memory_order_relaxed)) {
            if (has_rung) {
                m_has_rung.store(false, std::memory_order_relaxed);
                m_listen_again.post(m_pool, std::move(m_listener));
            }
            return m_reader.place();
        }
        finish(is_broken ? std::make_error_code(std::errc::protocol_error) : std::error_code{});
        return std::nullopt;
    }

    /// Afterwards this may be gone.
    void finish(const std::error_code& why) {
        const std::shared_ptr<memory_stream> self = shared_from_this();
        close();
        std::shared_ptr<stream_handler> handler;
        {
            const std::lock_guard lock(m_mutex);
            m_place = nullptr;  // the pool takes it back
            m_self.reset();
            m_listener.reset();
            handler = std::exchange(m_handler, nullptr);
        }
        m_pool.remove_io();
        handler->on_closed(why);
    }

    void ring() noexcept {
        // Where there is no room for a byte, others wait there to be heard.
        static_cast<void>(::send(m_bell.native_handle(), "", 1, MSG_DONTWAIT | MSG_NOSIGNAL));
    }

    void listen() {
        const std::lock_guard lock(m_mutex);
        m_bell.async_read_some(asio::buffer(m_heard),
                               [self = shared_from_this()](const std::error_code& why, std::size_t) { self->heard(!why); });
    }

    /// As a rule it rang for what is in the memory: the worker that heard it looks there next, for it still has the baton.
    void heard(bool goes_on) {
        std::shared_ptr<stream_handler> writes;
        {
            const std::lock_guard lock(m_mutex);
            if (m_place == nullptr) return;
            if (goes_on) {
                m_listener = shared_from_this();
                m_has_rung.store(true, std::memory_order_release);
            } else {
                m_self = shared_from_this();
                m_ended.store(true, std::memory_order_release);
            }
            m_pool.call_memory(*m_place);
            if (!goes_on) return;
            if (m_waits.load(std::memory_order_relaxed) && m_writer.has_room() && m_waits.exchange(false, std::memory_order_relaxed))
                writes = m_handler;
        }
        if (writes == nullptr) return;
        m_pool.on_event();
        writes->on_writable();
    }

    pool& m_pool;
    after_others<memory_stream, &memory_stream::listen> m_listen_again;
    std::shared_ptr<memory_stream> m_listener;  // this, from when it rang until the memory was looked at
    std::mutex m_mutex;
    memory_watch* m_place;  // null: the pool has it back
    const shared_rings m_rings;
    net::ring_writer m_writer;
    net::ring_reader m_reader;
    asio_any_socket m_bell;
    std::array<char, 64> m_heard{};
    std::atomic<bool> m_closed{false};
    std::atomic<bool> m_ended{false};     // the other side closed its socket, or this one
    std::atomic<bool> m_has_rung{false};  // since the memory was looked at last
    std::atomic<bool> m_waits{false};     // for room
    std::shared_ptr<stream_handler> m_handler;
    std::shared_ptr<memory_stream> m_self;
    const endpoint m_local;
    const endpoint m_remote;
};

}  // namespace covey::detail
