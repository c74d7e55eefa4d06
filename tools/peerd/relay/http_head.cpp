#include <peerd/relay/http_head.hpp>

#include <covey/util/hex.hpp>

#include <utility>

namespace peerd::relaying {

namespace {

/// Takes a comma-separated list.
bool has_member(std::string_view list, std::string_view name) noexcept {
    while (!list.empty()) {
        if (equal_ignoring_case(trimmed(take_until(list, ',')), name)) return true;
    }
    return false;
}

/// The message must keep its framing, whatever `Connection` names.
bool is_hop_field(const field_cursor& field, std::string_view connection) noexcept {
    if (field.is_any_of({"connection", "keep-alive", "proxy-connection"})) return true;
    if (field.is_any_of({"te"}) && !equal_ignoring_case(field.value, "trailers")) return true;
    return has_member(connection, field.name) && !field.is_any_of({"content-length", "transfer-encoding", "host"});
}

}  // namespace

std::size_t start_of_own_path(std::string_view location, std::string_view host) noexcept {
    if (location.starts_with('/')) return location.starts_with("//") ? location.npos : 0;
    for (const std::string_view scheme : {"http://", "https://"}) {
        if (!location.starts_with(scheme)) continue;
        const std::size_t end = std::min(location.size(), location.find_first_of("/?#", scheme.size()));
        if (location.substr(scheme.size(), end - scheme.size()) == host) return end;
    }
    return location.npos;
}

bool has_prefix(std::string_view target, std::string_view prefix) noexcept {
    return target.starts_with(prefix) && (target.size() == prefix.size() || target.find_first_of("/?#", prefix.size()) == prefix.size());
}

std::string_view target_of(std::string_view request_head) noexcept {
    take_until(request_head, ' ');
    return take_until(request_head, ' ');
}

std::string header_value(std::string_view head, std::string_view name, std::string_view separator) {
    std::string joined;
    for (field_cursor field(head); field.next();) {
        if (!equal_ignoring_case(field.name, name) || field.value.empty()) continue;
        if (!joined.empty()) joined += separator;
        joined += field.value;
    }
    return joined;
}

std::string query_value(std::string_view query, std::string_view name) {
    const auto decoded = [](std::string_view text) { return covey::util::percent_decoded(text, ' ').value_or(std::string(text)); };
    while (!query.empty()) {
        std::string_view pair = take_until(query, '&');
        if (decoded(take_until(pair, '=')) == name) return decoded(pair);
    }
    return {};
}

std::string cookie_value(std::string_view head, std::string_view name) {
    const std::string all = header_value(head, "cookie", ";");
    for (std::string_view cookies = all; !cookies.empty();) {
        std::string_view pair = trimmed(take_until(cookies, ';'));
        if (take_until(pair, '=') == name) return std::string(pair);
    }
    return {};
}

std::string forwarded_head(std::string_view head, const message_head& facts, const client_origin& origin, std::string_view prefix,
                           bool closes, std::span<const ip_network> proxies) {
    std::string out;
    out.reserve(head.size() + origin.host.size() + 64);
    if (!facts.has_hop_fields && !facts.has_forwarding_fields && !origin.is_tls && prefix.empty()) {
        out += head.substr(0, head.size() - crlf.size());
    } else {
        const std::string connection = facts.has_hop_fields ? header_value(head, "connection", ",") : std::string();
        const auto is_claim = [&, is_trusted = is_trusted_proxy(origin.host, proxies)](const field_cursor& field) {
            const forwarding kind = forwarding_of(field.name);
            const bool is_replaced =
                (origin.is_tls && field.is_any_of({"x-forwarded-proto"})) || (!prefix.empty() && field.is_any_of({"x-forwarded-prefix"}));
            return kind == forwarding::client || (kind == forwarding::other && (!is_trusted || is_replaced));
        };
        field_cursor field(head);
        out.append(field.line).append(crlf);
        const std::size_t path = out.find(' ') + 1;
        if (!prefix.empty()) out.replace(path, prefix.size(), out[path + prefix.size()] == '/' ? "" : "/");
        while (field.next()) {
            if (field.is_any_of({"upgrade"})) {
                // HTTP/2 in a tunnel would pass the gateway's checks and routing.
                if (closes || has_member(field.value, "h2c")) continue;
                out.append(field.line).append(has_member(connection, "upgrade") ? "\r\nConnection: Upgrade\r\n" : "\r\n");
            } else if (!is_hop_field(field, connection) && !is_claim(field)) {
                out.append(field.line).append(crlf);
            }
        }
        if (origin.is_tls) append_field(out, "X-Forwarded-Proto", "https");
        if (!prefix.empty()) append_field(out, "X-Forwarded-Prefix", prefix);
    }
    if (closes || (!facts.is_http_11 && facts.keep_alive)) append_field(out, "Connection", closes ? "close" : "keep-alive");
    const std::string client = client_address(head, origin.host, proxies);
    append_field(out, forwarded_for, client);
    if (!proxies.empty()) append_field(out, "X-Real-IP", client);
    out += crlf;
    return out;
}

void append_returned_head(std::string& out, std::string_view head, std::string_view connection, std::string_view prefix,
                          std::string_view host) {
    const std::string named = header_value(head, "connection", ",");
    field_cursor field(head);
    out.append(field.line).append(crlf);
    while (field.next()) {
        const std::size_t path = !prefix.empty() && field.is_any_of({"location"}) ? start_of_own_path(field.value, host) : head.npos;
        if (path != head.npos && !has_prefix(field.value.substr(path), prefix)) {
            append_field(out, field.name, concat({field.value.substr(0, path), prefix, field.value.substr(path)}));
        } else if (!connection.empty() && field.is_any_of({"connection"})) {
            append_field(out, "Connection", std::exchange(connection, {}));
        } else if (!is_hop_field(field, named)) {
            out.append(field.line).append(crlf);
        }
    }
    if (!connection.empty()) append_field(out, "Connection", connection);
    out += crlf;
}

}  // namespace peerd::relaying
