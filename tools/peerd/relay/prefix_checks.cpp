#include <peerd/relay/prefix_checks.hpp>

#include <peerd/relay/http_head.hpp>

#include <map>
#include <mutex>

namespace peerd::relaying {

namespace {

constexpr std::size_t max_cookie_name_shown = 64;

struct prefix_findings {
    std::string wide_cookie;
    bool has_prefixed_redirection = false;
    bool may_ignore_prefix = false;
};

struct prefix_findings_table {
    std::mutex mutex;  // guards the rest
    std::map<std::string, prefix_findings> by_app;
};

prefix_findings_table& all_prefix_findings() {
    static prefix_findings_table table;
    return table;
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

void check_cookie_paths(const std::string& app, std::string& head, std::string_view prefix, bool is_stripped) {
    std::string copies;
    for (field_cursor field(head); field.next();) {
        if (!field.is_any_of({"set-cookie"})) continue;
        const std::string_view path = path_of_cookie(field.value);
        if (!path.starts_with('/') || has_prefix(path, prefix)) continue;
        if (has_prefix(prefix, path.substr(0, path.find_last_not_of('/') + 1))) {
            const std::lock_guard lock(all_prefix_findings().mutex);
            all_prefix_findings().by_app[app].wide_cookie = field.value.substr(0, std::min(field.value.find('='), max_cookie_name_shown));
        } else if (is_stripped) {
            // The original stays, because it may be meant for another app.
            const auto at = static_cast<std::size_t>(path.data() - field.value.data());
            append_field(copies, field.name, concat({field.value.substr(0, at), prefix, field.value.substr(at)}));
        }
    }
    if (!copies.empty()) insert_fields(head, copies);
}

void check_redirection(const std::string& app, std::string_view target, std::string_view prefix, bool repeats_prefix) {
    const std::lock_guard lock(all_prefix_findings().mutex);
    prefix_findings& found = all_prefix_findings().by_app[app];
    const bool is_prefixed = has_prefix(target, prefix);
    if (is_prefixed) found.has_prefixed_redirection = true;
    if (!is_prefixed || (repeats_prefix && !has_prefix(target.substr(prefix.size()), prefix))) found.may_ignore_prefix = true;
}

std::vector<std::string> prefix_warnings(const std::string& app, bool shares_port) {
    const std::lock_guard lock(all_prefix_findings().mutex);
    const auto entry = all_prefix_findings().by_app.find(app);
    if (entry == all_prefix_findings().by_app.end()) return {};
    const prefix_findings& found = entry->second;
    std::vector<std::string> all;
    if (shares_port && !found.wide_cookie.empty()) {
        all.push_back("the program sets the cookie " + found.wide_cookie +
                      " for paths outside its --prefix, so other apps at its port get it and can overwrite it; "
                      "make the prefix the cookie's path, or use --host");
    }
    if (found.has_prefixed_redirection && found.may_ignore_prefix) {
        all.emplace_back(
            "the program seems to have paths of its own that begin with its --prefix, and redirections to them lead to the wrong page; "
            "choose another prefix, or tell the program its prefix and add --keep-prefix");
    }
    return all;
}

void forget_prefix_warnings(const std::string& app) {
    const std::lock_guard lock(all_prefix_findings().mutex);
    all_prefix_findings().by_app.erase(app);
}

}  // namespace peerd::relaying
