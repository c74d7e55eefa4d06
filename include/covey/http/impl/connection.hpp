// Drives a protocol with a socket, and runs the handlers of its requests.
#pragma once

#include <covey/call/service.hpp>
#include <covey/http/detail/protocol.hpp>
#include <covey/http/impl/poller.hpp>
#include <covey/http/impl/tls.hpp>
#include <covey/task/event.hpp>

#include <algorithm>
#include <atomic>
#include <unordered_map>

namespace covey::http::detail {

/// What a server's connections share. It must outlive them and their handlers.
struct connection_set {
    connection_set(call_service& of_peer, const protocol_host& owner, const settings& from)
        : calls(of_peer), host(owner), limits(from.limits), certificate(load_certificate(from)) {}

    call_service& calls;
    const protocol_host& host;
    const server_limits limits;
    const std::shared_ptr<SSL_CTX> certificate;
    std::atomic<std::size_t> in_flight{0};
    std::atomic<std::size_t> body_bytes{0};
    semaphore offload_slots{std::max(calls.env().concurrency(), 2U)};  // bounds the threads and the JSON documents in memory
    std::mutex mutex;                                                  // guards `open`
    std::unordered_map<const connection*, std::shared_ptr<connection>> open;
};

/// Thread-safe. Only its poller removes it from the set; other threads shut the socket down, which wakes the poller.
class connection final : public std::enable_shared_from_this<connection>, poll_handler {
public:
    connection(connection_set& set, poller& on, descriptor socket, const endpoint& client);

    void start(bool is_over_limit);
    /// Applies an event to the protocol, and performs the actions that result. An exception closes the connection.
    void update(function_ref<void(protocol&, time_point)> change) noexcept;
    time_point deadline() const noexcept { return m_deadline.load(std::memory_order_relaxed); }

private:
    void on_ready(std::uint32_t events, std::span<char> buffer) noexcept override;
    void remove() noexcept;

    // These need the mutex.
    void read(std::span<char> buffer, time_point now);
    void advance(time_point now);
    bool account_for_body() noexcept;
    void dispatch(std::unique_ptr<exchange> next, time_point now);
    void flush(time_point now);
    std::size_t write(std::string_view data);
    std::size_t write_encrypted(std::string_view data);
    void update_socket() noexcept;

    static task<void> handle(std::shared_ptr<connection> self, std::unique_ptr<exchange> current, std::size_t accounted);
    task<std::optional<response>> produce(exchange* current);
    void expand(exchange& current);
    task<void> send_events(const exchange* current, stream<server_event> events);

    connection_set& m_set;
    poller& m_poller;
    const endpoint m_client;
    stop_source m_stop;  // of all handlers, because a cancellation ends the connection
    event m_writable;
    std::atomic<time_point> m_deadline{never};

    std::mutex m_mutex;
    descriptor m_socket;
    protocol m_protocol;
    std::optional<tls_stream> m_tls;
    time_point m_handshake_deadline = never;
    std::size_t m_encrypted = 0;  // bytes of the protocol's output whose ciphertext is unsent
    std::size_t m_accounted = 0;  // its share of connection_set::body_bytes
    std::uint32_t m_interest = EPOLLIN;
    bool m_has_seen_fin = false;
    bool m_has_sent_fin = false;
    bool m_is_stream_paused = false;
};

}  // namespace covey::http::detail
