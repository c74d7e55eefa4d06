#include <peerd/relay/http_head.hpp>

namespace peerd::relaying {

namespace {

/// Removes the first line, and returns it without its end.
std::string_view take_line(std::string_view& lines) noexcept {
    const std::string_view line = take_until(lines, '\n');
    return line.substr(0, line.size() - 1);
}

/// Appends a head without its empty line and without the headers of these names.
void append_without(std::string& out, std::string_view head, std::string_view name, std::string_view other_name) {
    for (std::string_view line = take_line(head); !line.empty(); line = take_line(head)) {
        const std::string_view found = line.substr(0, line.find(':'));
        if (!equal_ignoring_case(found, name) && !equal_ignoring_case(found, other_name)) out.append(line).append(crlf);
    }
}

std::string_view phrase_of(int status) noexcept {
    switch (status) {
        case 431: return "Request Header Fields Too Large";
        case 502: return "Bad Gateway";
        case 503: return "Service Unavailable";
        default: return "Bad Request";
    }
}

}  // namespace

protocol protocol_of(std::string_view input) {
    input.remove_prefix(std::min(input.size(), input.find_first_not_of("\r\n \t")));
    for (const std::string_view start : {"GET /", "POST /", "PUT /", "HEAD /", "DELETE /", "PATCH /", "OPTIONS /"}) {
        if (input.starts_with(start)) return protocol::http;
        if (start.starts_with(input)) return protocol::likely_http;
    }
    if (!covey::http::detail::is_token(input.substr(0, input.find_first_of("\r\n \t")))) return protocol::other;
    const std::size_t end = input.find('\n');
    if (input.substr(0, end).find(response_prefix) != std::string_view::npos) return protocol::http;
    return end != std::string_view::npos ? protocol::other : protocol::likely_other;
}

std::string_view target_of(std::string_view request_head) noexcept {
    take_until(request_head, ' ');
    return take_until(request_head, ' ');
}

std::string header_value(std::string_view head, std::string_view name, std::string_view separator) {
    std::string joined;
    take_line(head);
    for (std::string_view line = take_line(head); !line.empty(); line = take_line(head)) {
        if (!equal_ignoring_case(take_until(line, ':'), name) || trimmed(line).empty()) continue;
        if (!joined.empty()) joined += separator;
        joined += trimmed(line);
    }
    return joined;
}

std::string forwarded_head(std::string_view head, const message_head& facts, std::string_view client) {
    std::string out;
    out.reserve(head.size() + client.size() + 32);
    const bool drops_close = facts.is_http_11 && !facts.keep_alive && !facts.has_upgrade;
    std::string earlier;
    if (facts.has_forwarded_for || drops_close) {
        append_without(out, head, forwarded_for, drops_close ? "Connection" : "");
        earlier = header_value(head, forwarded_for, ", ");
    } else {
        out += head.substr(0, head.size() - crlf.size());
    }
    out.append(forwarded_for).append(": ");
    if (!earlier.empty()) out.append(earlier).append(", ");
    out.append(client).append("\r\n\r\n");
    return out;
}

std::string closing_head(std::string_view head) {
    std::string out;
    append_without(out, head, "Connection", "Keep-Alive");
    out += "Connection: close\r\n\r\n";
    return out;
}

std::string error_response(int status, std::string_view reason, bool answers_head) {
    const std::string body = concat({R"({"error":")", reason, R"("})"});
    return concat({"HTTP/1.1 ", status, " ", phrase_of(status), status == 503 ? "\r\nRetry-After: 1" : "",
                   "\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: ", body.size(), "\r\n\r\n",
                   answers_head ? "" : body.c_str()});
}

}  // namespace peerd::relaying
