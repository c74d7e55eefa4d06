#include <peerd/relay/login_scope.hpp>

#include <peerd/relay/http_head.hpp>

namespace peerd::relaying {

namespace {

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
        remove_fields(head, [](const field_cursor& field) { return field.is_any_of({"referrer-policy"}); });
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
