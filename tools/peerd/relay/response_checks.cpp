#include <peerd/relay/response_checks.hpp>

#include <peerd/relay/http_head.hpp>

#include <map>
#include <mutex>

namespace peerd::relaying {

namespace {

struct response_findings {
    bool has_accepted_work = false;
    bool leaves_gateway = false;
    bool has_prefixed_redirection = false;
    bool may_ignore_prefix = false;
};

std::mutex findings_mutex;  // guards the next
std::map<std::string, response_findings> findings_by_app;

void note_finding(std::string_view app, bool response_findings::* finding) {
    const std::lock_guard lock(findings_mutex);
    findings_by_app[std::string(app)].*finding = true;
}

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
    const bool has_doubtful_port = port != own_port && (port.empty() || request.replica_port == 0);
    if (is_own_name && is_clear && (loses_tls || has_doubtful_port)) note_finding(request.app, &response_findings::leaves_gateway);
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

void check_redirection(std::string_view app, std::string_view target, std::string_view prefix, bool repeats_prefix) {
    const bool is_prefixed = has_prefix(target, prefix);
    if (is_prefixed) note_finding(app, &response_findings::has_prefixed_redirection);
    if (!is_prefixed || (repeats_prefix && !has_prefix(target.substr(prefix.size()), prefix)))
        note_finding(app, &response_findings::may_ignore_prefix);
}

std::string checked_response_head(std::string_view head, const answered_request& request) {
    // A replica is kept for the calls that were spawned through these paths.
    if (target_of(head) == "202" && !target_of(request.head).starts_with("/covey/"))
        note_finding(request.app, &response_findings::has_accepted_work);
    std::string out(head);
    edit_fields(
        out, [&](const field_cursor& field) { return field.is_any_of({"location"}) ? corrected_url(field.value, request) : std::nullopt; });
    return out;
}

std::vector<std::string> response_warnings(const std::string& app, bool scales_down) {
    const std::lock_guard lock(findings_mutex);
    const auto entry = findings_by_app.find(app);
    if (entry == findings_by_app.end()) return {};
    std::vector<std::string> all;
    if (scales_down && entry->second.has_accepted_work) {
        all.emplace_back(
            "the program has answered 202 Accepted, but a replica without requests is stopped even if it still works; "
            "if it works in the background, make --min equal to --max, and let it finish on SIGTERM, because replicas also move");
    }
    if (entry->second.leaves_gateway) {
        all.emplace_back(
            "the program redirects to its own host name without the gateway's port or https; unless it means another server, "
            "make its redirections relative (nginx: absolute_redirect off)");
    }
    if (entry->second.has_prefixed_redirection && entry->second.may_ignore_prefix) {
        all.emplace_back(
            "the program seems to have paths of its own that begin with its --prefix, and redirections to them lead to the wrong page; "
            "choose another prefix, or tell the program its prefix and add --keep-prefix");
    }
    return all;
}

void forget_response_warnings(const std::string& app) {
    const std::lock_guard lock(findings_mutex);
    findings_by_app.erase(app);
}

}  // namespace peerd::relaying
