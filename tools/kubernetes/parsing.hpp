// The text that the client parses itself: the server's URL, and the lines of a watch.
#pragma once

#include <concepts>
#include <optional>
#include <string>
#include <string_view>

namespace kubernetes {

struct server_address {
    bool operator==(const server_address&) const = default;

    bool has_tls = true;
    std::string host;  ///< An IPv6 address has no brackets.
    int port = 0;
};

/// Accepts http:// or https://, a host, and optionally a port and a slash.
inline std::optional<server_address> parse_server_url(std::string_view url) {
    constexpr auto none = std::string_view::npos;
    constexpr std::string_view in_ipv6 = "0123456789abcdefABCDEF:.";
    constexpr std::string_view in_name = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-_";
    const bool has_tls = url.starts_with("https://");
    if (!has_tls && !url.starts_with("http://")) return std::nullopt;
    url.remove_prefix(url.find('/') + 2);
    if (url.ends_with('/')) url.remove_suffix(1);
    const bool is_ipv6 = url.starts_with('[');
    if (is_ipv6) url.remove_prefix(1);
    const std::string_view host = url.substr(0, url.find_first_not_of(is_ipv6 ? in_ipv6 : in_name));
    url.remove_prefix(host.size());
    if (host.empty() || (is_ipv6 && (host.find(':') == none || !url.starts_with(']')))) return std::nullopt;
    if (is_ipv6) url.remove_prefix(1);
    if (url.empty()) return server_address{has_tls, std::string(host), has_tls ? 443 : 80};
    if (url[0] != ':' || url.size() < 2 || url.size() > 6 || url.find_first_not_of("0123456789", 1) != none) return std::nullopt;
    const int port = std::stoi(std::string(url.substr(1)));
    if (port == 0 || port > 65535) return std::nullopt;
    return server_address{has_tls, std::string(host), port};
}

/// Calls `on_line` with each line that `bytes` completes, except empty ones. `pending` keeps the unfinished line between calls.
void split_lines(std::string& pending, std::string_view bytes, const std::invocable<std::string_view> auto& on_line) {
    for (std::size_t end = bytes.find('\n'); end != std::string_view::npos; end = bytes.find('\n')) {
        pending.append(bytes.substr(0, end));
        if (!pending.empty()) on_line(pending);
        pending.clear();
        bytes.remove_prefix(end + 1);
    }
    pending.append(bytes);
}

}  // namespace kubernetes
