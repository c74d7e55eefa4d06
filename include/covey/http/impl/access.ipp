#pragma once

#include <covey/core/detail/setting_text.hpp>
#include <covey/http/detail/access.hpp>
#include <covey/http/detail/exchange.hpp>
#include <covey/http/impl/text.hpp>

#include <openssl/crypto.h>

namespace covey::http::detail {

COVEY_INLINE access_policy::access_policy(const settings& from, const endpoint& address)
    : m_token(from.token),
      m_hosts(covey::detail::split_list(lower_case(from.allowed_hosts))),
      m_checks_host(!m_hosts.empty() || (m_token.empty() && !from.allow_unauthenticated)) {
    if (address.is_loopback() || !m_token.empty() || from.allow_unauthenticated) return;
    throw error(errc::insecure_bind, concat({"http::start: other machines can reach ", to_string(address),
                                             "; set a bearer token (`token` or COVEY_HTTP_TOKEN), or `allow_unauthenticated`"}));
}

/// A page that rebinds its DNS name to this server still sends that name. An IP address cannot be rebound.
COVEY_INLINE bool access_policy::is_allowed_host(std::string_view authority) const {
    if (authority.starts_with('[')) return true;
    const std::string_view name = take_until(authority, ':');
    if (std::all_of(name.begin(), name.end(), [](char c) { return c == '.' || (c >= '0' && c <= '9'); })) return true;
    return equal_ignoring_case(name, "localhost") || std::find(m_hosts.begin(), m_hosts.end(), lower_case(name)) != m_hosts.end();
}

COVEY_INLINE bool access_policy::has_token(const request& message) const {
    std::string_view given = message.header("authorization").value_or("");
    if (!equal_ignoring_case(take_until(given, ' '), "bearer")) return false;
    while (given.starts_with(' ')) given.remove_prefix(1);
    return given.size() == m_token.size() && CRYPTO_memcmp(given.data(), m_token.data(), given.size()) == 0;
}

COVEY_INLINE std::optional<response> access_policy::check(const request& message, bool is_public) const {
    const std::string_view host = message.header("host").value_or("");
    if (m_checks_host && !is_allowed_host(host)) return error_response(403, "unknown Host; add it to allowed_hosts");
    if (is_public) return std::nullopt;
    if (m_token.empty()) {
        // Browsers let any page post to a local server, but they name the page's origin.
        const std::optional<std::string_view> origin = message.header("origin");
        const bool is_same = !origin || equal_ignoring_case(origin->substr(origin->rfind('/') + 1), host);
        if (is_same && message.header("sec-fetch-site") != "cross-site") return std::nullopt;
        return error_response(403, "cross-origin requests need a server with a token, or a public route");
    }
    if (has_token(message)) return std::nullopt;
    response refusal = error_response(401, "missing or wrong token; send the header Authorization: Bearer TOKEN");
    refusal.add_header("WWW-Authenticate", "Bearer");
    return refusal;
}

}  // namespace covey::http::detail
