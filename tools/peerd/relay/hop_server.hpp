// Connects other daemons to the offered replicas, and to no other port.
#pragma once

#include <peerd/relay/hop_channel.hpp>
#include <peerd/relay/offers.hpp>
#include <peerd/relay/relay.hpp>
#include <peerd/relay/sockets.hpp>

#include <vector>

namespace peerd::relaying {

/// It must outlive the reactor.
class hop_server {
public:
    explicit hop_server(offer_table& offers) noexcept : m_offers(offers) {}

    /// See app_relay::hop.
    hop_address open(reactor& loop, const std::string& bind_host, const std::string& advertised_host);

private:
    class connection;

    offer_table& m_offers;
    connection_limit m_limit{8};
    const listener* m_listener = nullptr;
    std::vector<covey::net::cluster_key> m_secrets;  // the current and the previous one
    hop_keys m_keys;
    clock::time_point m_next_secret;
    std::list<connection*> m_unauthenticated;  // the oldest first
};

}  // namespace peerd::relaying
