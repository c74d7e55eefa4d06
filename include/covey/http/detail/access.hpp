// Decides who may use a server.
#pragma once

#include <covey/http/message.hpp>
#include <covey/http/options.hpp>

namespace covey::http::detail {

class access_policy {
public:
    /// Throws errc::insecure_bind, and errc::bad_argument for an invalid origin.
    access_policy(const settings& from, const endpoint& address, std::string_view allowed_origins = {});

    /// Returns the refusal of a request, if any, or the answer to a CORS preflight. A public route needs no token.
    std::optional<response> check(const request& message, bool is_public) const;
    /// Returns the CORS header lines for any response to the request.
    std::string cors_headers(const request& message) const;

private:
    bool is_allowed_host(std::string_view authority) const;
    bool has_allowed_origin(const request& message) const;
    bool has_token(const request& message) const;

    std::string m_token;
    std::vector<std::string> m_hosts;
    std::vector<std::string> m_origins;
    bool m_checks_host;
};

}  // namespace covey::http::detail
