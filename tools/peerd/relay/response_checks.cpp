#include <peerd/relay/response_checks.hpp>

#include <peerd/relay/http_head.hpp>

namespace peerd::relaying {

namespace {

std::pair<std::string_view, std::string_view> name_and_port(std::string_view authority) {
    const std::size_t colon = authority.rfind(':');
    if (colon == std::string_view::npos || authority.ends_with(']')) return {authority, {}};
    return {authority.substr(0, colon), authority.substr(colon + 1)};
}

/// Returns nothing if the URL stays.
std::optional<std::string> corrected_url(std::string_view url, const answered_request& request) {
    const bool is_clear = url.starts_with("http://");
    const std::string host = header_value(request.head, "host", ",");
    if (host.empty() || !(is_clear || url.starts_with("https://") || url.starts_with("//"))) return std::nullopt;
    url.remove_prefix(url.find("//") + 2);
    const std::string_view authority = url.substr(0, url.find_first_of("/?#")), path = url.substr(authority.size());
    const auto [name, port] = name_and_port(authority);
    const auto [own_name, own_port] = name_and_port(host);
    const bool is_own_name = equal_ignoring_case(name, own_name);
    const bool is_own_address = is_own_name && port == own_port;
    const bool is_here = is_own_name || name == "localhost" || name == "127.0.0.1" || name == "0.0.0.0" || name == "[::1]";
    const bool is_replica = is_here && request.replica_port != 0 && port == std::to_string(request.replica_port);
    const bool loses_tls = is_clear && request.is_tls;
    // Without a port, "http" means port 80, where another server may listen.
    if (is_replica || (loses_tls && is_own_address && !port.empty() && has_prefix(path, request.kept_prefix))) {
        const bool is_secure = header_value(request.head, "x-forwarded-proto", ",") == "https";
        return concat({is_secure ? "https://" : "http://", host, path});
    }
    return std::nullopt;
}

/// Returns the part of a Set-Cookie value that is its path. The last attribute counts (RFC 6265, section 5.3).
std::string_view path_of_cookie(std::string_view cookie) {
    std::string_view path;
    take_until(cookie, ';');
    while (!cookie.empty()) {
        std::string_view attribute = take_until(cookie, ';');
        if (equal_ignoring_case(trimmed(take_until(attribute, '=')), "path")) path = trimmed(attribute);
    }
    return path;
}

}  // namespace

void confine_cookies(std::string& head, std::string_view prefix, bool is_stripped) {
    edit_fields(head, [&](const field_cursor& field) -> std::optional<std::string> {
        // Browsers refuse a cookie of that kind with another path than "/".
        const bool may_move = field.is_any_of({"set-cookie"}) && !field.value.starts_with("__Host-") && prefix.find(';') == prefix.npos;
        const std::string_view path = may_move ? path_of_cookie(field.value) : std::string_view();
        const bool is_wider = is_stripped ? path == "/" : has_prefix(prefix, path.substr(0, path.find_last_not_of('/') + 1));
        if (!path.starts_with('/') || has_prefix(path, prefix) || !(is_wider || is_stripped)) return std::nullopt;
        const auto at = static_cast<std::size_t>(path.data() - field.value.data());
        return concat({field.value.substr(0, at), prefix, field.value.substr(at + (is_wider ? path.size() : 0))});
    });
}

std::string checked_response_head(std::string_view head, const answered_request& request) {
    std::string out(head);
    edit_fields(
        out, [&](const field_cursor& field) { return field.is_any_of({"location"}) ? corrected_url(field.value, request) : std::nullopt; });
    return out;
}

}  // namespace peerd::relaying
