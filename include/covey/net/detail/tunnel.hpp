// One end of a byte stream that a third peer relays.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/core/function.hpp>
#include <covey/net/detail/tunnel_message.hpp>
#include <covey/net/link.hpp>

#include <memory>
#include <mutex>
#include <optional>

namespace covey::net::detail {

/// Sends a message over a link. Returns false if the link is down or full.
bool send_tunnel_message(link& over, const tunnel_message& message) noexcept;
/// Returns how many bytes of a stream go into one message over that link.
std::size_t tunnel_chunk_bytes(const link& over) noexcept;

/// Behaves as a stream_socket does. Thread-safe.
class tunnel final : public std::enable_shared_from_this<tunnel>, timer {
public:
    /// Bytes that may be unconsumed in each direction, which also bounds what the relay buffers.
    static constexpr std::size_t window = std::size_t{1} << 20;

    /// `carrier` is the link to the relay.
    tunnel(environment& env, std::shared_ptr<link> carrier, std::uint64_t number) noexcept
        : timer(&on_timer), m_env(env), m_carrier(std::move(carrier)), m_number(number) {}

    /// Returns the socket for a link; destroying it closes the tunnel. Call it once.
    std::unique_ptr<stream_socket> make_socket(const endpoint& local, const endpoint& remote);
    const link& carrier() const noexcept { return *m_carrier; }
    /// Returns true once the handler has had its last call.
    bool has_ended() const;

    /// Takes `data`, `credit`, `end_writing` or `close`.
    void on_message(const tunnel_message& message);
    /// Ends it now, because the carrier is down or the peer closes.
    void abort();

private:
    class socket;

    void start(std::shared_ptr<stream_handler> handler);
    std::size_t write_some(bytes_view bytes) noexcept;
    void close() noexcept;
    /// With the mutex held: has the timer call `deliver`, for callers that the handler must not be called from.
    void deliver_later();
    static void on_timer(timer& fired) noexcept;
    /// Makes the handler's calls that are due, on one thread at a time and without the mutex.
    void deliver(std::unique_lock<std::mutex>& lock);
    void read_input(stream_handler& handler, byte_buffer& input);

    environment& m_env;
    const std::shared_ptr<link> m_carrier;
    const std::uint64_t m_number;

    mutable std::mutex m_mutex;
    std::shared_ptr<stream_handler> m_handler;
    byte_buffer m_input;
    std::size_t m_uncredited = 0;  // received, and not yet credited to the other end
    std::size_t m_in_flight = 0;   // sent, and not yet credited by it
    std::optional<std::error_code> m_end;
    std::shared_ptr<tunnel> m_armed;  // this, while the timer is armed
    bool m_is_blocked = false;
    bool m_is_delivering = false;
    bool m_is_closed = false;  // the relay has been told, or need not be
    bool m_has_ended = false;
};

}  // namespace covey::net::detail

#ifndef COVEY_COMPILED
#include <covey/net/impl/tunnel.ipp>
#endif
