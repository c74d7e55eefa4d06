// Inspects and rewrites the heads that message_reader has accepted.
#pragma once

#include <peerd/relay/message_reader.hpp>
#include <peerd/relay/trusted_proxies.hpp>

#include <covey/http/impl/text.hpp>

#include <algorithm>
#include <concepts>
#include <initializer_list>

namespace peerd::relaying {

using covey::detail::concat;
using covey::http::detail::equal_ignoring_case;
using covey::http::detail::take_until;
using covey::http::detail::trimmed;

inline constexpr std::string_view crlf = "\r\n";
inline constexpr std::string_view forwarded_for = "X-Forwarded-For";
/// Every response starts with this.
inline constexpr std::string_view response_prefix = "HTTP/1.";

/// For access_rules::is_mixed. Takes the first bytes of a connection, of which there is at least one.
inline bool begins_as_http(std::string_view input) noexcept {
    const std::size_t end = input.find('\n');
    return input[0] >= 'A' && input[0] <= 'Z' && (end == input.npos || input.substr(0, end).find(" HTTP/") != input.npos);
}

std::string_view target_of(std::string_view request_head) noexcept;
/// Returns the joined values of all headers of that name.
std::string header_value(std::string_view head, std::string_view name, std::string_view separator);

/// Returns where the path begins in a `Location` at that host, or npos.
std::size_t start_of_own_path(std::string_view location, std::string_view host) noexcept;
/// Takes a path, which may have a query or a fragment.
bool has_prefix(std::string_view target, std::string_view prefix) noexcept;

/// Returns the decoded value of a query's parameter.
std::string query_value(std::string_view query, std::string_view name);

/// Returns the value of a request's cookie.
std::string cookie_value(std::string_view head, std::string_view name);

/// Steps through the fields of a head.
class field_cursor {
public:
    /// It begins at the first line, which is no field.
    explicit field_cursor(std::string_view head) noexcept : m_rest(head) { next(); }

    /// Returns false after the last field.
    bool next() noexcept {
        line = take_until(m_rest, '\n');
        if (line.ends_with('\r')) line.remove_suffix(1);
        value = line;
        name = take_until(value, ':');
        value = trimmed(value);
        return !line.empty();
    }
    bool is_any_of(std::initializer_list<std::string_view> names) const noexcept {
        return std::any_of(names.begin(), names.end(), [this](std::string_view each) { return equal_ignoring_case(name, each); });
    }
    /// Returns the value as `append_field` was given it, with any spaces at its ends.
    std::string_view exact_value() const noexcept {
        const std::string_view rest = line.substr(std::min(line.size(), name.size() + 1));
        return rest.substr(rest.starts_with(' ') ? 1 : 0);
    }

    std::string_view line, name, value;

private:
    std::string_view m_rest;
};

inline void append_field(std::string& head, std::string_view name, std::string_view value) {
    head.append(name).append(": ").append(value).append(crlf);
}

/// Adds whole lines to the head with which `message` begins.
inline void insert_fields(std::string& message, std::string_view lines) { message.insert(message.find("\r\n\r\n") + crlf.size(), lines); }

/// Changes the fields of a head. `edit` returns nothing for one that stays as it is, and otherwise its new value. An empty one removes it.
void edit_fields(std::string& head, std::invocable<const field_cursor&> auto edit) {
    field_cursor field(head);
    std::string out = concat({field.line, crlf});
    while (field.next()) {
        const std::optional<std::string> value = edit(field);
        if (!value) out.append(field.line).append(crlf);
        if (value && !value->empty()) append_field(out, field.name, *value);
    }
    head = std::move(out.append(crlf));
}

/// gRPC-Web, which needs no HTTP/2, does not count.
inline bool is_grpc_type(std::string_view content_type) noexcept {
    return content_type.starts_with("application/grpc") && !content_type.starts_with("application/grpc-");
}

struct client_origin {
    std::string host;  ///< its IP address
    bool is_tls = false;
    bool is_http2 = false;
};

// These two leave out the fields that concern one connection (RFC 9110, section 7.6.1).

/// Returns a request's head for the replica, with the client's origin and without `prefix` in its path. What the request
/// says about its origin counts only if it comes from one of the `proxies`.
std::string forwarded_head(std::string_view head, const message_head& facts, const client_origin& origin, std::string_view prefix,
                           bool closes, std::span<const ip_network> proxies = {});
/// Appends a response's head for the client. `connection`: the value of that field, if any. Redirections to `host` get `prefix`.
void append_returned_head(std::string& out, std::string_view head, std::string_view connection, std::string_view prefix,
                          std::string_view host);

}  // namespace peerd::relaying
