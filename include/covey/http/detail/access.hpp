// Decides who may use a server.
#pragma once

#include <covey/http/message.hpp>
#include <covey/http/options.hpp>

namespace covey::http::detail {

class access_policy {
public:
    /// Throws errc::insecure_bind.
    access_policy(const settings& from, const endpoint& address);

    /// Returns the refusal of a request, if any. A public route needs no token.
    std::optional<response> check(const request& message, bool is_public) const;

private:
    bool is_allowed_host(std::string_view authority) const;
    bool has_token(const request& message) const;

    std::string m_token;
    std::vector<std::string> m_hosts;
    bool m_checks_host;
};

}  // namespace covey::http::detail
