// A listening port and the apps behind it. It decides whose request each is, and whether it may pass.
#pragma once

#include <peerd/relay/own_responses.hpp>
#include <peerd/relay/router.hpp>
#include <peerd/relay/sockets.hpp>
#include <peerd/relay/tls_channel.hpp>

#include <unordered_set>

namespace peerd::relaying {

/// What becomes of a request. It has either an app, a response, or the need for its model.
struct admission {
    router* app = nullptr;
    std::string response{};
    bool needs_model = false;

    std::string token{};         ///< the one that the client has shown
    bool is_anonymous = false;   ///< the app has a token, and the client has shown none
    bool is_guarded = false;     ///< the next request of this connection may be refused, or be another app's
    std::string prefix{};        ///< to remove from its path
    int status = 0;              ///< of `response`
    bool has_login = false;      ///< it comes from a browser, with a cookie or a link that has the token
    std::string added_fields{};  ///< whole lines for the head of the replica's response
};

class shared_port final : public activity {
public:
    /// Throws as `listener`.
    shared_port(reactor& loop, const std::string& address, connection_limit& limit);

    const std::string& address() const noexcept { return m_address; }
    /// Returns true once all of its apps have closed.
    bool is_closed() const noexcept { return m_listener == nullptr; }
    std::unordered_set<activity*>& clients() noexcept { return m_clients; }

    void add(router& app) { m_apps.push_back(&app); }
    /// See app_port::close.
    void close(router& app);
    /// Finishes the app's router. After the last one, it finishes its connections and itself.
    void remove(router& app) noexcept;

    /// Returns null unless an app has TLS.
    const tls_server* tls();
    /// `model`: what the body names, once it has been asked for.
    admission admit(std::string_view head, const message_head& facts, const client_origin& origin, std::optional<std::string_view> model);
    /// Returns the app to which a connection with these first bytes is tunnelled, or null.
    router* find_tunnel(std::string_view input) const;

private:
    struct request;

    void step() override {}
    /// In client_connection.cpp.
    void serve(accepted_socket client);
    bool has_open_app() const noexcept;
    const tls_certificate* certificate_for(std::string_view host) const;
    void find_candidates(std::string_view host, std::string_view path);
    admission choose(const request& asked, std::optional<std::string_view> model);
    admission choose_by_model(const request& asked, std::optional<std::string_view> model) const;
    admission list_models(const request& asked, std::string_view wanted) const;

    listener* m_listener;
    std::string m_address;
    std::vector<router*> m_apps;
    std::vector<router*> m_candidates;  // those that match the current request's host and path best
    std::unordered_set<activity*> m_clients;
    std::optional<tls_server> m_tls;
};

}  // namespace peerd::relaying
