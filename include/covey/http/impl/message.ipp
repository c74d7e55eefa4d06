#pragma once

#include <covey/http/detail/exchange.hpp>
#include <covey/http/impl/text.hpp>

#include <nlohmann/json.hpp>

namespace covey::http {

COVEY_INLINE std::optional<std::string_view> request::header(std::string_view name) const noexcept {
    for (const auto& [key, value] : headers) {
        if (detail::equal_ignoring_case(key, name)) return value;
    }
    return std::nullopt;
}

COVEY_INLINE std::optional<std::string_view> request::parameter(std::string_view name) const noexcept {
    for (const fields* const source : {&path_parameters, &query_parameters}) {
        for (const auto& [key, value] : *source) {
            if (key == name) return value;
        }
    }
    return std::nullopt;
}

COVEY_INLINE response::response(int status, std::string body, std::string_view content_type) : m_status(status), m_body(std::move(body)) {
    if (status < 200 || status > 599)
        throw error(errc::bad_argument, detail::concat({"http::response: invalid status ", status, "; use 200 to 599"}));
    if (!m_body.empty()) append_header("Content-Type", content_type.empty() ? "application/octet-stream" : content_type);
}

COVEY_INLINE response::response(stream<server_event> events)
    : m_status(200),
      m_header_lines("Content-Type: text/event-stream; charset=utf-8\r\nCache-Control: no-cache\r\n"),
      m_events(std::move(events)) {}

COVEY_INLINE void response::add_header(std::string_view name, std::string_view value) {
    if (!detail::is_token(name)) throw error(errc::bad_argument, "http::response: invalid header name; use letters, digits and hyphens");
    for (const char* const own : {"connection", "content-length", "content-type", "date", "transfer-encoding"}) {
        if (detail::equal_ignoring_case(name, own))
            throw error(errc::bad_argument, detail::concat({"http::response: the server writes ", name, "; do not add it"}));
    }
    append_header(name, value);
}

COVEY_INLINE void response::append_header(std::string_view name, std::string_view value) {
    if (detail::has_control(value))
        throw error(errc::bad_argument, detail::concat({"http::response: the value of ", name, " has a control character; encode it"}));
    m_header_lines.reserve(m_header_lines.size() + name.size() + value.size() + 4);
    m_header_lines.append(name).append(": ").append(value).append("\r\n");
}

COVEY_INLINE std::string detail::error_body(std::string_view message) {
    if (message.size() > 2048) message = message.substr(0, complete_length(message.substr(0, 2048)));
    const nlohmann::json text = std::string(message);
    return concat({"{\"error\":", text.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace), "}"});
}

COVEY_INLINE response detail::error_response(int status, std::string_view message) {
    response made(status, error_body(message), "application/json");
    if (status == 429 || status == 503) made.add_header("Retry-After", "1");
    return made;
}

}  // namespace covey::http
