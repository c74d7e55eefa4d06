#include <peerd/relay/browser_access.hpp>

#include <peerd/relay/http_head.hpp>

#include <covey/util/hex.hpp>

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <array>
#include <stdexcept>

namespace peerd::relaying {

namespace {

constexpr std::string_view login_cookie_stem = "covey_login_";

/// The token travels in a header, so that no address bar, history or log has it.
constexpr std::string_view login_html = R"html(<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>Log in</title>
<body style="font-family: system-ui; max-width: 24em; margin: 20vh auto">
<form method="post"><p><label>This app needs its token.<br><input id="token" type="password" size="32" required autofocus></label>
<button>Log in</button></p><p id="problem" role="alert"></p></form>
<script>
document.forms[0].onsubmit = async event => {
  event.preventDefault();
  const headers = {Authorization: "Bearer " + document.getElementById("token").value.trim(), "Covey-Login": "1"};
  const response = await fetch(location.href, {headers, cache: "no-store"}).catch(() => null);
  if (response?.ok) return location.reload();
  document.getElementById("problem").textContent = response?.status == 401 ? "That is not the token." : "The login has failed.";
};
</script></html>
)html";

constexpr std::string_view logout_html = R"html(<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>Log out</title>
<body style="font-family: system-ui; max-width: 24em; margin: 20vh auto">
)html";

struct login_cookie {
    std::string name, value;
};

/// The name depends on the token too, so that the apps of two clusters at one host do not replace each other's cookie.
login_cookie login_cookie_of(std::string_view app, const std::string& token) {
    std::array<unsigned char, 32> digest{};
    const std::string purpose = concat({login_cookie_stem, app});
    if (HMAC(EVP_sha256(), token.data(), static_cast<int>(token.size()), reinterpret_cast<const unsigned char*>(purpose.data()),
             purpose.size(), digest.data(), nullptr) == nullptr)
        throw std::runtime_error("OpenSSL cannot compute a login cookie");
    const std::string text = covey::util::to_hex(std::as_bytes(std::span(digest)));
    return {concat({login_cookie_stem, text.substr(0, 8)}), text.substr(8)};
}

void append_allowed_origin(std::string& head, std::string_view origin) {
    append_field(head, "Access-Control-Allow-Origin", origin);
    if (origin != "*") append_field(head, "Access-Control-Allow-Credentials", "true");
}

/// Images, scripts and frames have no Origin. A page can withhold its Referer, but cannot claim another origin there.
bool is_from_named_page(std::string_view head, const access_rules& rules) {
    if (rules.origins.empty()) return false;
    std::string page = header_value(head, "origin", ",");
    if (page.empty()) page = header_value(head, "referer", ",");
    return std::ranges::any_of(rules.origins, [&page](const std::string& each) { return each != "*" && is_within(page, each); });
}

/// A service worker that passes a navigation on gives it the destination "empty".
bool opens_whole_page(std::string_view head) {
    const std::string destination = header_value(head, "sec-fetch-dest", ",");
    return head.starts_with("GET ") && header_value(head, "sec-fetch-mode", ",") == "navigate" &&
           (destination.empty() || destination == "document" || destination == "empty");
}

}  // namespace

bool is_navigation(std::string_view head) {
    if (!head.starts_with("GET ")) return false;
    const std::string mode = header_value(head, "sec-fetch-mode", ",");  // only sent with HTTPS, or to loopback
    return mode.empty() ? header_value(head, "accept", ",").starts_with("text/html") : mode == "navigate";
}

std::string set_cookie_field(std::string_view name, std::string_view value, const access_rules& rules) {
    const bool has_path = !rules.prefix.empty() && rules.prefix.find(';') == std::string::npos;
    return concat({"Set-Cookie: ", name, "=", value, "; Path=", has_path ? rules.prefix.c_str() : "/", "; HttpOnly; SameSite=Lax",
                   rules.needs_tls ? "; Secure" : "", crlf});
}

std::string login_page() {
    return concat({"HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Bearer\r\nConnection: close\r\nCache-Control: no-store\r\n",
                   "Content-Security-Policy: frame-ancestors 'self'\r\nContent-Type: text/html; charset=utf-8\r\nContent-Length: ",
                   login_html.size(), "\r\n\r\n", login_html});
}

bool is_login(std::string_view head) { return head.starts_with("GET ") && !header_value(head, "covey-login", ",").empty(); }

std::string login_field(std::string_view app, const std::string& token, const access_rules& rules) {
    const login_cookie cookie = login_cookie_of(app, token);
    return set_cookie_field(cookie.name, cookie.value, rules);
}

const std::string* find_login(std::string_view head, std::string_view app, const access_rules& rules) {
    if (head.find(login_cookie_stem) == head.npos) return nullptr;
    for (const std::string& each : rules.tokens) {
        const login_cookie wanted = login_cookie_of(app, each);
        const std::string shown = cookie_value(head, wanted.name);
        if (shown.size() == wanted.value.size() && CRYPTO_memcmp(shown.data(), wanted.value.data(), shown.size()) == 0) return &each;
    }
    return nullptr;
}

void add_basic_challenge(std::string& response, std::string_view head) {
    // Every browser names that engine. Other clients, such as PowerShell, begin with "Mozilla" too.
    const bool is_browser = header_value(head, "user-agent", ",").find("Gecko") != std::string::npos ||
                            !header_value(head, "sec-fetch-site", ",").empty() || is_login(head);
    // Registry clients follow the first challenge, and for Bearer they need the address of a token server.
    if (!is_browser) response.insert(response.find(crlf) + crlf.size(), "WWW-Authenticate: Basic realm=\"covey\"\r\n");
}

std::string logout_response(std::string_view head, std::string_view app, const access_rules& rules) {
    const bool is_confirmed = head.starts_with("POST ");
    std::string removals;
    for (const std::string& each : rules.tokens) {
        // Whoever does not have a cookie must not learn its name, against which guesses of the token could be checked.
        const std::string name = login_cookie_of(app, each).name;
        if (is_confirmed && !cookie_value(head, name).empty()) removals += set_cookie_field(name, "; Max-Age=0", rules);
    }
    const std::string page = concat({logout_html, is_confirmed ? R"(<p>You have logged out. <a href="..">Log in</a></p></html>)"
                                                               : R"(<form method="post"><button>Log out</button></form></html>)"});
    return concat({"HTTP/1.1 200 OK\r\nConnection: close\r\nCache-Control: no-store\r\n", removals,
                   "Content-Security-Policy: frame-ancestors 'self'\r\nContent-Type: text/html; charset=utf-8\r\nContent-Length: ",
                   page.size(), "\r\n\r\n", head.starts_with("HEAD ") ? "" : page.c_str()});
}

void remove_logins(std::string& head) {
    if (head.find(login_cookie_stem) == head.npos) return;
    edit_fields(head, [](const field_cursor& field) -> std::optional<std::string> {
        if (!field.is_any_of({"cookie"})) return std::nullopt;
        std::string kept;
        for (std::string_view cookies = field.value; !cookies.empty();) {
            const std::string_view pair = trimmed(take_until(cookies, ';'));
            if (!pair.starts_with(login_cookie_stem)) kept.append(kept.empty() ? "" : "; ").append(pair);
        }
        return kept;
    });
}

std::string preflight_response(std::string_view head, const access_rules& rules) {
    if (!head.starts_with("OPTIONS ")) return {};
    const std::string origin = header_value(head, "origin", ","), method = header_value(head, "access-control-request-method", ",");
    if (origin.empty() || method.empty()) return {};
    const std::string allowed = allowed_origin(head, rules);
    if (!rules.origins.empty() && allowed.empty()) return "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    std::string response = "HTTP/1.1 204 No Content\r\nConnection: close\r\nVary: Origin\r\nAccess-Control-Max-Age: 600\r\n";
    allowed.empty() ? append_field(response, "Access-Control-Allow-Origin", origin) : append_allowed_origin(response, allowed);
    append_field(response, "Access-Control-Allow-Methods", method);
    append_field(response, "Access-Control-Allow-Headers", header_value(head, "access-control-request-headers", ","));
    return response.append(crlf);
}

std::string allowed_origin(std::string_view head, const access_rules& rules) {
    if (rules.origins.empty()) return {};
    for (const std::string& each : {header_value(head, "origin", ","), std::string("*")}) {
        if (std::find(rules.origins.begin(), rules.origins.end(), each) != rules.origins.end()) return each;
    }
    return {};
}

void set_cors_fields(std::string& response, std::string_view origin) {
    field_cursor field(response);
    std::string head = concat({field.line, crlf}), exposed;
    while (field.next()) {
        if (field.is_any_of({"access-control-allow-origin", "access-control-allow-credentials", "access-control-expose-headers"})) continue;
        head.append(field.line).append(crlf);
        if (!field.is_any_of({"set-cookie", "connection"})) exposed.append(exposed.empty() ? "" : ", ").append(field.name);
    }
    if (origin != "*") append_field(head, "Vary", "Origin");
    if (!origin.empty()) append_allowed_origin(head, origin);
    if (!origin.empty() && !exposed.empty()) append_field(head, "Access-Control-Expose-Headers", exposed);
    response.replace(0, response.find("\r\n\r\n") + crlf.size(), head);
}

bool may_use_login(std::string_view head, const access_rules& rules) {
    const std::string site = header_value(head, "sec-fetch-site", ",");
    if (site == "same-origin" || is_from_named_page(head, rules)) return true;
    const std::string origin = header_value(head, "origin", ",");
    if (origin.empty()) return site.empty() || site == "none" || opens_whole_page(head);
    if (!site.empty() && header_value(head, "sec-fetch-mode", ",") != "websocket") return false;  // whose scheme is never the page's
    const auto is_at = [&](const char* header) { return origin.ends_with(concat({"://", header_value(head, header, ",")})); };
    return is_at("host") || is_at("x-forwarded-host");
}

login_scope::login_scope(std::string_view head, const access_rules& rules, bool shows_token)
    : m_shows_token(shows_token),
      m_has_fetch_site(!header_value(head, "sec-fetch-site", ",").empty()),
      m_is_from_named_page(is_from_named_page(head, rules)) {}

void login_scope::edit_response(std::string& head, const access_rules& rules) const {
    // That policy gives the page's forms "Origin: null". The new one tells other origins just as little.
    if (!m_has_fetch_site && header_value(head, "referrer-policy", ",").ends_with("no-referrer")) {
        edit_fields(head,
                    [](const field_cursor& field) { return field.is_any_of({"referrer-policy"}) ? std::optional("") : std::nullopt; });
        insert_fields(head, "Referrer-Policy: same-origin\r\n");
    }
    // The fields of a 304 would replace the program's in the browser's cache.
    if (m_shows_token || target_of(head) == "304") return;
    std::string named, added;
    for (const std::string& each : rules.origins) {
        if (each != "*") named.append(" ").append(each);
    }
    // Also with Sec-Fetch-Site, because the pages of a site share that cache.
    if (header_value(head, "cross-origin-resource-policy", ",").empty()) {
        if (!m_is_from_named_page) append_field(added, "Cross-Origin-Resource-Policy", "same-origin");
        if (!named.empty()) append_field(added, "Vary", "Referer");
    }
    if (!m_has_fetch_site && header_value(head, "x-frame-options", ",").empty() &&
        header_value(head, "content-security-policy", ",").find("frame-ancestors") == std::string::npos)
        append_field(added, "Content-Security-Policy", "frame-ancestors 'self'" + named);
    insert_fields(head, added);
}

}  // namespace peerd::relaying
