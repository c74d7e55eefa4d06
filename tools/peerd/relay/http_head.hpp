// Recognizes HTTP, and inspects and rewrites the heads that message_reader has accepted.
#pragma once

#include <peerd/relay/message_reader.hpp>

#include <covey/http/impl/text.hpp>

namespace peerd::relaying {

using covey::detail::concat;
using covey::http::detail::equal_ignoring_case;
using covey::http::detail::take_until;
using covey::http::detail::trimmed;

inline constexpr std::string_view crlf = "\r\n";
inline constexpr std::string_view forwarded_for = "X-Forwarded-For";
/// Every response starts with this.
inline constexpr std::string_view response_prefix = "HTTP/1.";

enum class protocol : std::uint8_t {
    http,
    other,
    likely_http,   ///< so far it is the beginning of a common method
    likely_other,  ///< an unfinished line of other text
};
/// Judges the first bytes of a connection. A malformed request counts as HTTP, so that it is refused.
protocol protocol_of(std::string_view input);

std::string_view target_of(std::string_view request_head) noexcept;
/// Returns the joined values of all headers of that name.
std::string header_value(std::string_view head, std::string_view name, std::string_view separator);

/// Returns a request's head with the client's address, and without a wish to close that concerns only the client's connection.
std::string forwarded_head(std::string_view head, const message_head& facts, std::string_view client);
/// Returns a response's head with `Connection: close`.
std::string closing_head(std::string_view head);
/// Returns the relay's own response. `reason` must need no escaping in JSON.
std::string error_response(int status, std::string_view reason, bool answers_head);

}  // namespace peerd::relaying
