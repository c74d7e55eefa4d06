// What an app's options add to one request: a browser's login, CORS, sessions and the access log. Plain requests have none of it.
#pragma once

#include <peerd/relay/browser_access.hpp>
#include <peerd/relay/shared_port.hpp>

namespace peerd::relaying {

class request_extras {
public:
    /// Returns null if the request needs none.
    static std::unique_ptr<request_extras> create(const admission& admitted, router::ticket& ticket, std::string_view head,
                                                  std::string_view peer);
    request_extras(const admission& admitted, router::ticket& ticket, std::string_view head, std::string_view client);

    /// Takes the head of the replica's final response, and changes it for the client.
    void edit_response(std::string& head);
    /// Takes the head of a response that upgrades the connection.
    void read_upgrade(std::string_view head);
    /// Takes the next bytes of a response's body, before the client gets them.
    void read_body(std::string_view bytes);
    /// Changes the gateway's own response.
    void edit_error(std::string& response) const;
    void log(int status, std::uint64_t bytes, clock::duration duration);

private:
    router& m_router;
    router::ticket& m_ticket;
    std::string m_added_fields;
    std::optional<std::string> m_origin;  // nothing: the program decides on CORS
    std::string m_description;            // for the access log
    std::string m_body;                   // its beginning, while that may issue a key
    std::optional<login_scope> m_login;
    bool m_reads_body = false;
    bool m_wants_cookie = false;
    bool m_is_at_kept_root = false;
};

}  // namespace peerd::relaying
