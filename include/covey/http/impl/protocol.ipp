#pragma once

#include <covey/http/detail/protocol.hpp>
#include <covey/http/impl/text.hpp>

namespace covey::http::detail {

inline constexpr duration linger_timeout = std::chrono::seconds(2);
inline constexpr duration draining_idle_timeout = std::chrono::milliseconds(250);  // a busy client's next request may be on the wire
inline constexpr duration max_stream_head_delay = std::chrono::seconds(1);
inline constexpr duration heartbeat_interval = std::chrono::seconds(15);
inline constexpr std::string_view heartbeat = ":\n\n";

/// Every line of the data gets its own prefix, so none can pass for a field.
COVEY_INLINE std::string encode_event(const server_event& item) {
    if (has_control(item.name) || has_control(item.id))
        throw error(errc::bad_argument, "http::server_event: the name or id has a control character; encode it");
    std::string text;
    if (!item.name.empty()) text.append("event: ").append(item.name).append("\n");
    if (!item.id.empty()) text.append("id: ").append(item.id).append("\n");
    for (std::string_view data = item.data;;) {
        const std::size_t end = data.find_first_of("\r\n");
        text.append("data: ").append(data.substr(0, end)).append("\n");
        if (end == std::string_view::npos) break;
        data.remove_prefix(end + (data.substr(end, 2) == "\r\n" ? 2 : 1));
    }
    text += '\n';
    return text;
}

COVEY_INLINE protocol::protocol(const protocol_host& host, const server_limits& limits, time_point now) : m_host(host), m_limits(limits) {
    become_idle(now);
}

COVEY_INLINE void protocol::enter(phase next, time_point until) noexcept {
    m_phase = next;
    m_deadline = until;
}

COVEY_INLINE void protocol::become_idle(time_point since) noexcept {
    m_framing = {};
    m_idle_since = since;
    enter(phase::idle, after(since, m_is_draining ? draining_idle_timeout : m_limits.idle_timeout));
}

// ---- reading

COVEY_INLINE void protocol::receive(std::string_view input, time_point now) {
    if (has_output_ended()) return;
    if (m_input.empty()) {
        parse(input, now);
        if (!input.empty()) m_input = input;
        return;
    }
    std::string_view unparsed = m_input.append(input);
    parse(unparsed, now);
    m_input.erase(0, m_input.size() - unparsed.size());
    if (m_input.empty()) release(m_input);
}

COVEY_INLINE void protocol::parse(std::string_view& input, time_point now) {
    try {
        if (m_phase == phase::idle) begin_request(input, now);
        if (m_phase == phase::head) read_head(input, now);
        if (m_phase == phase::body) read_body(input, now);
    } catch (const status_error& e) {
        if (m_phase == phase::head) m_common_headers = m_host.common_headers(m_exchange->message);
        reject(e.status(), e.what(), now);
    }
}

COVEY_INLINE void protocol::begin_request(std::string_view& input, time_point now) {
    input.remove_prefix(std::min(input.size(), input.find_first_not_of("\r\n")));
    if (input.empty()) return;
    m_request_since = now;
    m_exchange = std::make_unique<exchange>();
    m_exchange->timeout = m_limits.request_timeout;
    m_exchange->max_json_depth = m_limits.max_json_depth;
    m_parser = parser::create(m_exchange->message, m_limits);
    enter(phase::head, after(now, m_limits.read_timeout));
}

COVEY_INLINE void protocol::read_head(std::string_view& input, time_point now) {
    const std::optional<framing> head = m_parser->read_head(input);
    if (!head) return;
    m_framing = *head;
    m_common_headers = m_host.common_headers(m_exchange->message);
    m_refusal = m_host.admit(*m_exchange);
    m_route = m_exchange->matched;
    // A refused request's body is read only if that is cheaper than a new connection.
    if (m_refusal && (head->expects_continue || head->is_chunked || head->content_length > max_backlog)) {
        m_framing.keep_alive = false;
        return write_response(*m_refusal, now);
    }
    if (head->expects_continue) writer(now) += "HTTP/1.1 100 Continue\r\n\r\n";
    enter(phase::body, after(now, m_limits.read_timeout));
}

COVEY_INLINE void protocol::read_body(std::string_view& input, time_point now) {
    const bool is_complete = m_parser->read_body(input);
    const auto added = static_cast<std::int64_t>(m_exchange->message.body.size() - m_body_bytes);
    m_body_bytes = m_exchange->message.body.size();
    if (!is_complete) {
        const duration earned = duration(std::chrono::seconds(added)) / m_limits.min_bytes_per_second;
        m_deadline = std::min(after(m_deadline, earned), after(now, m_limits.read_timeout));
    } else if (m_refusal) {
        write_response(*m_refusal, now);
    } else {
        m_parser.reset();
        enter(phase::handling, after(now, m_exchange->timeout));
    }
}

COVEY_INLINE void protocol::end_of_input(time_point now) {
    m_has_input_ended = true;
    if (m_phase == phase::idle || m_phase == phase::lingering) return close();
    if (is_reading()) return reject(400, "the request is incomplete", now);
    probe(now);
}

// ---- writing

COVEY_INLINE std::string& protocol::writer(time_point now) noexcept {
    if (m_output.empty()) m_write_deadline = after(now, m_limits.write_timeout);
    return m_output;
}

COVEY_INLINE void protocol::probe(time_point now) {
    if (m_phase == phase::streaming) return write_chunk(heartbeat, now);
    if (has_handler() && !std::exchange(m_has_probed, true)) writer(now) += 'H';
}

COVEY_INLINE void protocol::write_head(int status, std::string_view lines, std::optional<std::size_t> length, time_point now) {
    if (m_is_draining || (!length && !m_framing.is_http_11)) m_framing.keep_alive = false;
    std::string& out = writer(now);
    out.reserve(out.size() + 160 + lines.size() + length.value_or(0));
    out += std::string_view("HTTP/1.1 ").substr(std::exchange(m_has_probed, false) ? 1 : 0);
    append_number(out, static_cast<std::size_t>(status));
    out.append(" ").append(reason_phrase(status)).append("\r\nDate: ").append(m_host.date()).append("\r\n").append(lines);
    out += m_common_headers;
    if (!m_framing.keep_alive) out += "Connection: close\r\n";
    if (m_framing.keep_alive && !m_framing.is_http_11) out += "Connection: keep-alive\r\n";
    if (!length && m_framing.is_http_11) out += "Transfer-Encoding: chunked\r\n";
    if (length && status != 204 && status != 304) {
        append_number(out.append("Content-Length: "), *length);
        out += "\r\n";
    }
    out += "\r\n";
}

COVEY_INLINE void protocol::write_response(const response& answer, time_point now) {
    write_head(answer.m_status, answer.m_header_lines, answer.m_events ? std::nullopt : std::optional(answer.m_body.size()), now);
    if (!m_framing.is_head && answer.m_status != 204 && answer.m_status != 304) m_output += answer.m_body;
    finish_response(answer.m_status, now);
}

COVEY_INLINE void protocol::write_chunk(std::string_view data, time_point now) {
    if (m_phase == phase::awaiting_event) write_head(200, m_stream_headers, std::nullopt, now);
    enter(phase::streaming, after(now, heartbeat_interval));
    std::string& out = writer(now);
    out.erase(0, std::exchange(m_sent, 0));
    if (m_framing.is_http_11) {
        append_number(out, data.size(), 16);
        out.append("\r\n").append(data).append("\r\n");
    } else {
        out += data;
    }
}

COVEY_INLINE void protocol::finish_response(int status, time_point now) {
    m_host.on_outcome(std::exchange(m_route, nullptr), status, now - m_request_since);
    release(m_common_headers);
    m_parser.reset();
    m_exchange.reset();
    m_refusal.reset();
    m_body_bytes = 0;
    enter(phase::writing, never);
    if (m_output.empty()) sent(0, now);
}

COVEY_INLINE void protocol::sent(std::size_t count, time_point now) {
    m_sent += count;
    if (m_sent < m_output.size()) {
        // A stream of small events holds little memory, so its client sets the pace.
        const bool has_min_rate = m_phase != phase::streaming || m_output.size() > 2 * max_backlog;
        const duration earned = duration(std::chrono::seconds(static_cast<std::int64_t>(count))) / m_limits.min_bytes_per_second;
        m_write_deadline = std::min(has_min_rate ? after(m_write_deadline, earned) : never, after(now, m_limits.write_timeout));
        return;
    }
    release(m_output);
    m_sent = 0;
    m_write_deadline = never;
    if (m_phase != phase::writing) return;
    if (m_framing.keep_alive) {
        become_idle(now);
        if (!m_input.empty()) receive({}, now);
    } else {
        release(m_input);
        enter(phase::lingering, after(now, linger_timeout));
    }
    if (m_has_input_ended) end_of_input(now);
}

// ---- the handler

COVEY_INLINE void protocol::respond(const response& answer, time_point now) {
    if (m_phase != phase::handling) return;
    if (!answer.m_events || m_framing.is_head) return write_response(answer, now);
    m_stream_headers = answer.m_header_lines;
    enter(phase::awaiting_event, after(now, max_stream_head_delay));
}

COVEY_INLINE void protocol::send_event(std::string_view encoded, time_point now) {
    if (has_handler()) write_chunk(encoded, now);
}

COVEY_INLINE void protocol::end_events(time_point now) {
    if (!has_handler()) return;
    write_chunk({}, now);
    finish_response(200, now);
}

COVEY_INLINE void protocol::fail(int status, std::string_view message, time_point now) {
    if (m_phase < phase::streaming) return write_response(error_response(status, message), now);
    if (m_phase != phase::streaming) return;
    // Without the last chunk, clients that ignore the event see a failure too.
    write_chunk(encode_event({.data = error_body(message), .name = "error"}), now);
    m_framing.keep_alive = false;
    finish_response(status, now);
}

// ---- time and shutdown

COVEY_INLINE void protocol::reject(int status, std::string_view message, time_point now) {
    m_is_cancelled = true;
    m_framing.keep_alive = false;
    fail(status, message, now);
}

COVEY_INLINE void protocol::tick(time_point now) {
    if (now >= m_write_deadline) return close();
    if (now < m_deadline) return;
    switch (m_phase) {
        case phase::head:
        case phase::body: return reject(408, "the request arrived too slowly (read_timeout, min_bytes_per_second)", now);
        case phase::handling: return reject(504, "the handler did not answer in time", now);
        case phase::awaiting_event:
        case phase::streaming: return write_chunk(heartbeat, now);
        default: return close();
    }
}

COVEY_INLINE void protocol::drain() {
    m_is_draining = true;
    if (m_phase == phase::idle) become_idle(m_idle_since);
}

COVEY_INLINE void protocol::close() noexcept {
    if (m_phase == phase::body || has_handler()) m_host.on_outcome(m_route, abandoned, std::nullopt);
    m_is_cancelled = true;
    m_parser.reset();
    m_exchange.reset();
    release(m_output);
    m_sent = m_body_bytes = 0;
    m_write_deadline = never;
    enter(phase::closed, never);
}

}  // namespace covey::http::detail
