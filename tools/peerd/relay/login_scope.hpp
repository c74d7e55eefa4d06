// Keeps the pages of other origins from using a browser's login. No I/O.
//
// SameSite does not tell the ports or subdomains of a site apart. With HTTPS or loopback, Sec-Fetch-Site does. Elsewhere a GET does not
// show which page has sent it, so the response tells the browser who may use it.
#pragma once

#include <peerd/relay/access_rules.hpp>

namespace peerd::relaying {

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
