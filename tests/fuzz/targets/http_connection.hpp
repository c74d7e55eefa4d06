// The bytes of an HTTP client.
#pragma once

#include <covey/http/detail/protocol.hpp>
#ifndef COVEY_COMPILED
#include <covey/http/impl/message.ipp>
#include <covey/http/impl/parser.ipp>
#include <covey/http/impl/protocol.ipp>
#endif

#include <fuzz/targets/support.hpp>

namespace covey_fuzz {

/// A connection in virtual time that echoes bodies. /refused is refused, /events is a stream, and /wait gets no answer.
struct http_echo : http::detail::protocol_host {
    std::optional<http::response> admit(http::detail::exchange& incoming) const override {
        if (incoming.message.path == "/refused") return http::response(403);
        return std::nullopt;
    }
    std::string_view date() const override { return "D"; }

    /// Delivers the input and writes the output in pieces of `step` bytes. Returns the output.
    std::string feed(std::string_view input, std::size_t step = SIZE_MAX) {
        std::string output;
        for (;;) {
            if (const auto next = state.take_request()) {
                answer(next->message);
            } else if (const std::string_view piece = state.output().substr(0, step); !piece.empty()) {
                output += piece;
                state.sent(piece.size(), now);
            } else if (!input.empty()) {
                state.receive(input.substr(0, step), now);
                input.remove_prefix(std::min(step, input.size()));
            } else {
                return output;
            }
        }
    }

    std::string wait(duration time) {
        state.tick(now += time);
        return feed({});
    }

    void answer(const http::request& message) {
        require(message.body.size() <= limits.max_body_bytes && message.headers.size() <= limits.max_headers, "a limit is exceeded");
        require(message.path.starts_with('/'), "a path is relative");
        std::string& record = seen.emplace_back(message.method + ' ' + message.path);
        for (const http::fields* const list : {&message.query_parameters, &message.headers}) {
            for (const auto& [name, value] : *list) record.append("|").append(name).append("=").append(value);
        }
        record.append("|").append(message.body);
        if (message.path == "/wait") return;
        if (message.path != "/events") return state.respond(http::response(200, message.body, "t"), now);
        state.respond(http::response(stream<http::server_event>()), now);
        state.send_event(http::detail::encode_event({.data = message.body}), now);
        state.end_events(now);
    }

    http::server_limits limits{.max_header_bytes = 256, .max_headers = 6, .max_body_bytes = 64, .min_bytes_per_second = 1};
    time_point now{};
    http::detail::protocol state{*this, limits, now};
    std::vector<std::string> seen;
};

inline void http_connection(bytes_view bytes) {
    http_echo whole;
    whole.feed(as_text(bytes));
    for (const std::size_t step : {std::size_t{1}, 2 + bytes.size() % 13}) {
        http_echo split;
        const std::string output = split.feed(as_text(bytes), step);
        require(split.seen == whole.seen, "the requests depend on how the bytes arrive");
        require(output.empty() || output.starts_with("HTTP/1.1 "), "the output is no response");
        if (step == 1) split.state.end_of_input(split.now);
        split.wait(std::chrono::hours(1));
        split.wait(std::chrono::hours(1));
        require(split.state.is_closed(), "a silent client keeps its connection");
    }
}

}  // namespace covey_fuzz
