// The server side of one HTTP/1.1 connection, as a state machine without I/O.
#pragma once

#include <covey/http/detail/exchange.hpp>
#include <covey/http/detail/parser.hpp>

#include <memory>

namespace covey::http::detail {

/// Throws errc::bad_argument for an invalid name or id.
std::string encode_event(const server_event& item);

/// What the protocol asks its server.
class protocol_host {
public:
    virtual ~protocol_host() = default;
    /// Sees a request before its body is read. A result refuses the request.
    virtual std::optional<response> admit(exchange& incoming) const = 0;
    /// Returns the value of the Date header.
    virtual std::string_view date() const = 0;
    /// Returns header lines for any response to the request, whose head may be incomplete.
    virtual std::string common_headers(const request&) const { return {}; }
    /// Gets each request's route, if any, its status and its duration. A stream that fails has the status of its failure. A request whose
    /// connection closes first has `protocol::abandoned`, and no duration.
    virtual void on_outcome(const route*, int, std::optional<duration>) const noexcept {}
};

/// Handles one request at a time: the next one is parsed when the last response has been written. Not thread-safe.
class protocol {
public:
    /// Reading pauses at this many bytes of pipelined requests, and a stream at this many unsent bytes.
    static constexpr std::size_t max_backlog = std::size_t{16} * 1024;
    static constexpr int abandoned = 499;

    /// The host and the limits must outlive the protocol.
    protocol(const protocol_host& host, const server_limits& limits, time_point now);

    // Events of the transport and the server.
    void receive(std::string_view input, time_point now);
    void end_of_input(time_point now);
    /// Outputs something harmless after the client's FIN. A client that has gone resets the connection; a half-closed one does not.
    void probe(time_point now);
    void sent(std::size_t count, time_point now);
    /// Acts on `deadline()`, if that has passed.
    void tick(time_point now);
    /// Makes the current or an imminent request the last.
    void drain();
    /// Reports an error in place of the handler, cancels the handler, and ends the connection.
    void reject(int status, std::string_view message, time_point now);
    void close() noexcept;

    // Events of the handler. They are ignored after a cancellation.
    /// For a stream the caller continues with `send_event` and `end_events`, unless the method is HEAD.
    void respond(const response& answer, time_point now);
    void send_event(std::string_view encoded, time_point now);
    void end_events(time_point now);
    void fail(int status, std::string_view message, time_point now);

    /// Returns a complete request once, or null.
    std::unique_ptr<exchange> take_request() noexcept {
        if (m_phase != phase::handling) return nullptr;
        m_body_bytes = 0;
        return std::move(m_exchange);
    }
    std::string_view output() const noexcept { return std::string_view(m_output).substr(m_sent); }
    bool wants_input() const noexcept { return !m_has_input_ended && (is_reading() || m_input.size() < max_backlog); }
    /// The size of the current request's body, until the request is taken.
    std::size_t body_bytes() const noexcept { return m_body_bytes; }
    std::size_t output_bytes() const noexcept { return m_output.size(); }
    time_point deadline() const noexcept { return m_deadline < m_write_deadline ? m_deadline : m_write_deadline; }
    bool is_cancelled() const noexcept { return m_is_cancelled; }
    bool has_output_ended() const noexcept { return m_phase >= phase::lingering; }
    bool is_closed() const noexcept { return m_phase == phase::closed; }

private:
    enum class phase {
        idle,
        head,
        body,
        handling,
        awaiting_event,  // a stream's head is held back, so that an early failure gets its own status
        streaming,
        writing,
        lingering,  // input is discarded, because closing with unread input could destroy the response
        closed,
    };

    bool is_reading() const noexcept { return m_phase <= phase::body; }
    bool has_handler() const noexcept { return m_phase >= phase::handling && m_phase <= phase::streaming; }
    void enter(phase next, time_point until) noexcept;
    void become_idle(time_point since) noexcept;
    void parse(std::string_view& input, time_point now);
    void begin_request(std::string_view& input, time_point now);
    void read_head(std::string_view& input, time_point now);
    void read_body(std::string_view& input, time_point now);
    std::string& writer(time_point now) noexcept;
    /// No length means a stream.
    void write_head(int status, std::string_view lines, std::optional<std::size_t> length, time_point now);
    void write_response(const response& answer, time_point now);
    void write_chunk(std::string_view data, time_point now);
    void finish_response(int status, time_point now);

    const protocol_host& m_host;
    const server_limits& m_limits;
    phase m_phase = phase::idle;
    framing m_framing;
    std::unique_ptr<exchange> m_exchange;
    std::unique_ptr<parser> m_parser;
    std::optional<response> m_refusal;
    std::string m_input, m_output, m_stream_headers, m_common_headers;
    const route* m_route = nullptr;
    time_point m_request_since;
    std::size_t m_sent = 0;
    std::size_t m_body_bytes = 0;
    time_point m_idle_since;
    time_point m_deadline = never;
    time_point m_write_deadline = never;
    bool m_has_input_ended = false;
    bool m_has_probed = false;  // the first byte of the response is already written
    bool m_is_draining = false;
    bool m_is_cancelled = false;
};

}  // namespace covey::http::detail
