// What browsers need of a gateway: a login with the app's token, and CORS. No I/O.
#pragma once

#include <peerd/relay/access_rules.hpp>

namespace peerd::relaying {

/// Returns true if a browser sends this request in order to show a page.
bool is_navigation(std::string_view head);
/// Returns a Set-Cookie line for all of the app's paths, which scripts cannot read.
std::string set_cookie_field(std::string_view name, std::string_view value, const access_rules& rules);

/// Returns the response with status 401 that asks a person for the token. Its form repeats the request, as `is_login` expects it.
std::string login_page();
bool is_login(std::string_view head);
/// Returns the Set-Cookie line that stands for a token. The cookie does not reveal that, and opens no other app.
std::string login_field(std::string_view app, const std::string& token, const access_rules& rules);
/// Returns the token whose cookie a request has, or null. See also `may_use_login`.
const std::string* find_login(std::string_view head, std::string_view app, const access_rules& rules);
/// Adds a challenge for Basic authentication to a response with status 401, unless a browser gets it. That would show a dialog, and
/// then send the password for the pages of all sites.
void add_basic_challenge(std::string& response, std::string_view head);

/// Below the app's prefix.
inline constexpr std::string_view logout_path = "/.covey/logout";
/// For a POST, it removes the app's cookies from the browser. For other methods, it is a page with a button that does.
std::string logout_response(std::string_view head, std::string_view app, const access_rules& rules);
/// Removes the login cookies of all apps from a request's head, because browsers send them to every port of a host.
void remove_logins(std::string& head);

/// Returns the answer to a CORS preflight, which never has a token; or nothing for another request. Without access_rules::origins it
/// allows any page but no cookies, and the program's own headers decide whether the page can read the response.
std::string preflight_response(std::string_view head, const access_rules& rules);
/// Returns the request's Origin if the rules name it, "*" if they allow all, and otherwise an empty text.
std::string allowed_origin(std::string_view head, const access_rules& rules);
/// Replaces the CORS fields of the head with which `response` begins by those for an `allowed_origin`.
void set_cors_fields(std::string& response, std::string_view origin);

// ---- Keeping the pages of other origins from using a browser's login
//
// SameSite does not tell the ports or subdomains of a site apart. With HTTPS or loopback, Sec-Fetch-Site does. Elsewhere a GET does not
// show which page has sent it, so the response tells the browser who may use it.

/// Returns false if a request shows that it comes from a page which may not use the login. Any page may link to the app.
bool may_use_login(std::string_view head, const access_rules& rules);

class login_scope {
public:
    /// Takes a request that has a login. `shows_token`: it is a link with the token, which any page may show in a frame.
    login_scope(std::string_view head, const access_rules& rules, bool shows_token);
    /// Changes the head of its response. A program that has its own rule for frames or resources keeps that.
    void edit_response(std::string& head, const access_rules& rules) const;

private:
    bool m_shows_token;
    bool m_has_fetch_site;
    bool m_is_from_named_page;
};

}  // namespace peerd::relaying
