#pragma once

#include <covey/net/detail/tunnel.hpp>

#include <algorithm>
#include <cstring>
#include <utility>

namespace covey::net::detail {

COVEY_INLINE bool send_tunnel_message(link& over, const tunnel_message& message) noexcept {
    try {
        over.send({.kind = wire::frame_kind::mesh}, [&message](byte_buffer& out) { message.write(out); });
        return true;
    } catch (const std::exception&) {
        return false;
    }
}

COVEY_INLINE std::size_t tunnel_chunk_bytes(const link& over) noexcept {
    const std::uint64_t frame_max = std::min<std::uint64_t>(over.remote().body_bytes_max, over.remote().message_limit());
    return static_cast<std::size_t>(std::min<std::uint64_t>(frame_max / 2, std::uint64_t{64} << 10));
}

class tunnel::socket final : public stream_socket {
public:
    socket(std::shared_ptr<tunnel> of, const endpoint& local, const endpoint& remote) noexcept
        : m_tunnel(std::move(of)), m_local(local), m_remote(remote) {}
    socket(const socket&) = delete;
    socket& operator=(const socket&) = delete;
    ~socket() override { m_tunnel->close(); }

    void start(std::shared_ptr<stream_handler> handler) override { m_tunnel->start(std::move(handler)); }
    std::size_t write_some(bytes_view bytes) noexcept override { return m_tunnel->write_some(bytes); }
    void end_writing() noexcept override {
        send_tunnel_message(*m_tunnel->m_carrier, {tunnel_message::step::end_writing, m_tunnel->m_number});
    }
    void close() noexcept override { m_tunnel->close(); }
    endpoint local() const override { return m_local; }
    endpoint remote() const override { return m_remote; }
    /// Only the first of its two links is known here.
    duration round_trip() const noexcept override { return 2 * m_tunnel->m_carrier->round_trip(); }

private:
    std::shared_ptr<tunnel> m_tunnel;
    endpoint m_local;
    endpoint m_remote;
};

COVEY_INLINE std::unique_ptr<stream_socket> tunnel::make_socket(const endpoint& local, const endpoint& remote) {
    return std::make_unique<socket>(shared_from_this(), local, remote);
}

COVEY_INLINE bool tunnel::has_ended() const {
    const std::lock_guard lock(m_mutex);
    return m_has_ended;
}

COVEY_INLINE void tunnel::start(std::shared_ptr<stream_handler> handler) {
    const std::lock_guard lock(m_mutex);
    m_handler = std::move(handler);
    m_has_ended = false;
    if (m_end || !m_input.empty()) deliver_later();
}

COVEY_INLINE std::size_t tunnel::write_some(bytes_view bytes) noexcept {
    const std::size_t chunk = tunnel_chunk_bytes(*m_carrier);
    std::size_t size = 0;
    {
        const std::lock_guard lock(m_mutex);
        if (m_end) return 0;
        size = std::min(bytes.size(), window - m_in_flight);
        m_in_flight += size;
        m_is_blocked = size < bytes.size();
    }
    for (std::size_t sent = 0; sent < size; sent += chunk) {
        if (send_tunnel_message(*m_carrier, {tunnel_message::step::data, m_number, 0, bytes.subspan(sent, std::min(chunk, size - sent))}))
            continue;
        close();
        return sent;
    }
    return size;
}

COVEY_INLINE void tunnel::close() noexcept {
    {
        const std::lock_guard lock(m_mutex);
        if (std::exchange(m_is_closed, true)) return;
        m_input.clear();
        m_end = std::make_error_code(std::errc::operation_canceled);
        if (m_handler != nullptr) deliver_later();
        m_has_ended = m_handler == nullptr;
    }
    send_tunnel_message(*m_carrier, {tunnel_message::step::close, m_number});
}

COVEY_INLINE void tunnel::on_message(const tunnel_message& message) {
    using step = tunnel_message::step;
    std::unique_lock lock(m_mutex);
    if (m_end) return;
    if (message.what == step::data && message.bytes.size() <= window - m_uncredited) {
        m_input.append(message.bytes);
        m_uncredited += message.bytes.size();
    } else if (message.what == step::credit && message.value <= m_in_flight) {
        m_in_flight -= static_cast<std::size_t>(message.value);
    } else if (message.what == step::end_writing || message.what == step::close) {
        m_end = std::error_code();
    } else {
        m_end = std::make_error_code(std::errc::protocol_error);
    }
    deliver(lock);
}

COVEY_INLINE void tunnel::abort() {
    std::shared_ptr<tunnel> self;
    std::unique_lock lock(m_mutex);
    if (m_armed != nullptr && m_env.cancel(*this)) self = std::move(m_armed);
    m_is_closed = true;
    if (!m_end) m_end = std::make_error_code(std::errc::connection_reset);
    deliver(lock);
}

COVEY_INLINE void tunnel::deliver_later() {
    if (m_armed != nullptr || m_is_delivering) return;
    m_armed = shared_from_this();
    m_env.arm(*this, m_env.now());
}

COVEY_INLINE void tunnel::on_timer(timer& fired) noexcept {
    auto& owner = static_cast<tunnel&>(fired);
    std::shared_ptr<tunnel> self;
    std::unique_lock lock(owner.m_mutex);
    self = std::move(owner.m_armed);
    owner.deliver(lock);
}

COVEY_INLINE void tunnel::read_input(stream_handler& handler, byte_buffer& input) {
    while (!input.empty()) {
        const std::span<std::byte> room = handler.read_buffer();
        const std::size_t size = std::min(room.size(), input.size());
        std::memcpy(room.data(), input.data(), size);
        input.consume(size);
        handler.on_read(size);
    }
}

COVEY_INLINE void tunnel::deliver(std::unique_lock<std::mutex>& lock) {
    if (std::exchange(m_is_delivering, true)) return;
    for (bool is_busy = true; is_busy && m_handler != nullptr;) {
        stream_handler& handler = *m_handler;  // only this loop resets it
        if (!m_input.empty()) {
            byte_buffer input = std::exchange(m_input, {});
            const std::size_t credit = m_uncredited >= window / 4 ? std::exchange(m_uncredited, 0) : 0;
            lock.unlock();
            read_input(handler, input);
            if (credit != 0 && !send_tunnel_message(*m_carrier, {tunnel_message::step::credit, m_number, credit})) close();
            lock.lock();
        } else if (m_end) {
            std::shared_ptr<stream_handler> last = std::move(m_handler);
            const std::error_code why = *m_end;
            m_has_ended = true;
            lock.unlock();
            close();
            last->on_closed(why);
            last = nullptr;
            lock.lock();
        } else if (m_is_blocked && m_in_flight < window) {
            m_is_blocked = false;
            lock.unlock();
            handler.on_writable();
            lock.lock();
        } else {
            is_busy = false;
        }
    }
    m_is_delivering = false;
}

}  // namespace covey::net::detail
