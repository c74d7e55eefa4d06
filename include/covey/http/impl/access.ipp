#pragma once

#include <covey/core/detail/setting_text.hpp>
#include <covey/http/detail/access.hpp>
#include <covey/http/detail/exchange.hpp>
#include <covey/http/impl/text.hpp>

#include <openssl/crypto.h>

namespace covey::http::detail {

/// Browsers send an origin without a path or the scheme's default port.
inline bool is_origin(std::string_view text) {
    const std::string_view scheme = take_until(text, ':');
    if (!is_token(scheme) || !text.starts_with("//") || text.size() == 2) return false;
    if ((scheme == "http" && text.ends_with(":80")) || (scheme == "https" && text.ends_with(":443"))) return false;
    return text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789.-_:[]", 2) == std::string_view::npos;
}

COVEY_INLINE access_policy::access_policy(const settings& from, const endpoint& address, std::string_view allowed_origins)
    : m_token(from.token),
      m_hosts(covey::detail::split_list(lower_case(from.allowed_hosts))),
      m_origins(covey::detail::split_list(lower_case(allowed_origins))),
      m_checks_host(!m_hosts.empty() || (m_token.empty() && !from.allow_unauthenticated)) {
    for (const std::string& each : m_origins) {
        if (each == "*" && m_token.empty() && !from.allow_unauthenticated)
            throw error(errc::bad_argument, "http::start: the origin * lets every web page in; set `token` or `allow_unauthenticated`");
        if (each != "*" && !is_origin(each))
            throw error(errc::bad_argument, concat({"http::start: \"", each,
                                                    "\" in allowed_origins is not an origin; write it as "
                                                    "https://app.example, without a path, wildcard or default port"}));
    }
    if (address.is_loopback()) return;
    if (!m_token.empty() && from.certificate_file.empty() && !from.behind_tls_proxy) {
        throw error(errc::insecure_bind, concat({"http::start: clients would send the token to ", to_string(address),
                                                 " unencrypted; set `certificate_file`, or if a proxy encrypts it, `behind_tls_proxy`, "
                                                 "COVEY_HTTP_TLS_PROXY=1 or a CoveyService's `tlsProxy`"}));
    }
    if (!m_token.empty() || from.allow_unauthenticated) return;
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

COVEY_INLINE bool access_policy::has_allowed_origin(const request& message) const {
    if (m_origins.empty()) return false;
    const std::optional<std::string_view> origin = message.header("origin");
    const auto matches = [&](const std::string& each) { return each == "*" || equal_ignoring_case(each, *origin); };
    return origin && !has_control(*origin) && std::any_of(m_origins.begin(), m_origins.end(), matches);
}

COVEY_INLINE std::string access_policy::cors_headers(const request& message) const {
    if (m_origins.empty()) return {};
    if (!has_allowed_origin(message)) return "Vary: Origin\r\n";
    return concat({"Vary: Origin\r\nAccess-Control-Allow-Origin: ", message.header("origin").value_or(""),
                   "\r\nAccess-Control-Expose-Headers: *\r\n"});
}

/// A preflight has no token. It succeeds for any path, so it reveals no route, and the page sees the request's own error.
inline response answer_preflight(const request& message, std::string_view method) {
    response answer;
    answer.add_header("Access-Control-Allow-Methods", method);
    if (const auto names = message.header("access-control-request-headers")) answer.add_header("Access-Control-Allow-Headers", *names);
    answer.add_header("Access-Control-Max-Age", "600");
    return answer;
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
    const bool is_allowed_page = has_allowed_origin(message);
    if (is_allowed_page && message.method == "OPTIONS") {
        if (const auto method = message.header("access-control-request-method")) return answer_preflight(message, *method);
    }
    if (is_public) return std::nullopt;
    if (m_token.empty()) {
        if (is_allowed_page) return std::nullopt;
        // Browsers let any page post to a local server, but they name the page's origin.
        const std::optional<std::string_view> origin = message.header("origin");
        const bool is_same = !origin || equal_ignoring_case(origin->substr(origin->rfind('/') + 1), host);
        if (is_same && message.header("sec-fetch-site") != "cross-site") return std::nullopt;
        return error_response(403, "cross-origin requests need allowed_origins, a server with a token, or a public route");
    }
    if (has_token(message)) return std::nullopt;
    response refusal = error_response(401, "missing or wrong token; send the header Authorization: Bearer TOKEN");
    refusal.add_header("WWW-Authenticate", "Bearer");
    return refusal;
}

}  // namespace covey::http::detail
