// Links between two peers that cannot connect to each other, through a third one that both have a link to.
#pragma once

#include <covey/net/detail/tunnel.hpp>
#include <covey/net/link_table.hpp>

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

namespace covey::net::detail {

/// A peer's tunnels, and those that it forwards for others. A tunnel carries an ordinary link, encrypted from end to end. Thread-safe.
class relay : public std::enable_shared_from_this<relay> {
public:
    /// Returns the address of a member, which may be this peer.
    using address_source = unique_function<std::optional<endpoint>(peer_id)>;
    /// The limit for this peer's tunnels, and for those that it forwards. More are refused.
    static constexpr std::size_t tunnels_max = 4096;

    /// The table must exist until `close` has been called, which follows that of the table.
    relay(environment& env, link_table& links, peer_id self, address_source address_of)
        : m_env(env), m_links(links), m_self(self), m_address_of(std::move(address_of)) {}

    /// Tries to make a link to `target` through each of `relays` in turn, until one accepts. Earlier attempts go on.
    void open(std::vector<peer_id> relays, peer_id target);
    /// Takes a message for which is_tunnel_message is true. Throws errc::bad_message.
    void on_message(link& from, bytes_view bytes);
    void on_link_down(const link& lost);
    void close();

private:
    struct attempt {
        std::shared_ptr<link> carrier;
        peer_id target;
        std::vector<peer_id> other_relays;
    };
    struct route {
        std::shared_ptr<link> origin;
        std::shared_ptr<link> target;  // null until it is connected
    };

    /// Calls `done` with a link that is not relayed itself, or with null.
    void connect(peer_id member, unique_function<void(relay&, const std::shared_ptr<link>&)> done);
    void add_route(link& origin, const tunnel_message& request);
    /// Returns false if the message is not for a tunnel that this peer forwards.
    bool forward(const link& from, const tunnel_message& message);
    void end_route(std::uint64_t number);
    void add_tunnel(link& carrier, std::uint64_t number, peer_id other, bool is_origin);
    void on_answer(link& from, const tunnel_message& message);

    environment& m_env;
    link_table& m_links;
    const peer_id m_self;
    const address_source m_address_of;

    std::mutex m_mutex;
    std::map<std::uint64_t, attempt> m_attempts;
    std::map<std::uint64_t, std::shared_ptr<tunnel>> m_tunnels;
    std::map<std::uint64_t, route> m_routes;
};

}  // namespace covey::net::detail

#ifndef COVEY_COMPILED
#include <covey/net/impl/relay.ipp>
#endif
