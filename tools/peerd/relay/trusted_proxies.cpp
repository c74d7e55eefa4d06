#include <peerd/relay/trusted_proxies.hpp>

#include <peerd/relay/http_head.hpp>

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>
#include <stdexcept>

#include <arpa/inet.h>

namespace peerd {

namespace {

using ip_bytes = decltype(ip_network::address);

std::optional<ip_bytes> parse_ip_address(std::string_view text) {
    const std::string mapped = relaying::concat({text.find(':') == text.npos ? "::ffff:" : "", text});
    ip_bytes address{};
    if (mapped.find('\0') != mapped.npos || inet_pton(AF_INET6, mapped.c_str(), address.data()) != 1) return std::nullopt;
    return address;
}

bool is_in_network(const ip_bytes& address, const ip_network& network) noexcept {
    const unsigned bytes = network.prefix_bits / 8, bits = network.prefix_bits % 8;
    return std::equal(address.begin(), address.begin() + bytes, network.address.begin()) &&
           (bits == 0 || (address[bytes] ^ network.address[bytes]) >> (8 - bits) == 0);
}

/// Some load balancers write "IP:PORT" or "[IP]:PORT".
std::string_view without_client_port(std::string_view entry) noexcept {
    if (entry.starts_with('[')) return entry.substr(1, entry.find(']') - 1);
    return entry.find(':') == entry.rfind(':') ? entry.substr(0, entry.find(':')) : entry;
}

}  // namespace

ip_network parse_ip_network(std::string_view text) {
    std::string_view length = text;
    const std::string_view host = relaying::take_until(length, '/');
    const std::optional<ip_bytes> address = parse_ip_address(host);
    const unsigned max_bits = host.find(':') == host.npos ? 32 : 128;
    unsigned bits = max_bits;
    const auto [end, failure] = std::from_chars(length.data(), length.data() + length.size(), bits);
    const bool has_valid_length = host == text || (failure == std::errc() && end == length.data() + length.size() && bits <= max_bits);
    if (!address || !has_valid_length) throw std::runtime_error("a trusted proxy is an IP address, or a network such as 10.0.0.0/24");
    return {*address, 128 - max_bits + bits};
}

namespace relaying {

bool is_trusted_proxy(std::string_view peer, std::span<const ip_network> proxies) {
    const std::optional<ip_bytes> address = proxies.empty() ? std::nullopt : parse_ip_address(peer);
    return std::any_of(proxies.begin(), proxies.end(), [&](const ip_network& each) { return address && is_in_network(*address, each); });
}

std::string client_address(std::string_view head, std::string_view peer, std::span<const ip_network> proxies) {
    if (proxies.empty()) return std::string(peer);
    const std::string chain = header_value(head, forwarded_for, ",");
    for (std::string_view earlier = chain; !earlier.empty() && is_trusted_proxy(peer, proxies);) {
        const std::size_t comma = earlier.rfind(',');
        const std::string_view entry = without_client_port(trimmed(earlier.substr(comma + 1)));
        if (!parse_ip_address(entry)) break;
        peer = entry;
        earlier = earlier.substr(0, comma == earlier.npos ? 0 : comma);
    }
    return std::string(peer);
}

forwarding forwarding_of(std::string_view field_name) noexcept {
    // CGI and WSGI servers may read an underscore as a hyphen.
    const auto is_same = [](char given, char own) { return given == '_' ? own == '-' : (given | 0x20) == own; };
    const auto is = [&](std::string_view name) { return std::ranges::equal(field_name, name, is_same); };
    if (is("x-forwarded-for") || is("x-real-ip") || is("forwarded")) return forwarding::client;
    constexpr std::string_view family = "x-forwarded";
    // Servers such as gunicorn let a proxy on their host change a request's path or scheme, after the gateway has checked those.
    constexpr std::array others{"x-client-ip",   "true-client-ip", "cf-connecting-ip", "script-name",  "path-info",
                                "x-script-name", "x-scheme",       "x-original-url",   "x-rewrite-url"};
    const bool is_other = std::ranges::equal(field_name.substr(0, family.size()), family, is_same) || std::ranges::any_of(others, is);
    return is_other ? forwarding::other : forwarding::none;
}

}  // namespace relaying

}  // namespace peerd
