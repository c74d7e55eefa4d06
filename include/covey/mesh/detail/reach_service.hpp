// Gets links to members that accept no connections: they connect from their side or, if neither side can, a third member relays.
#pragma once

#include <covey/mesh/detail/callback_request.hpp>
#include <covey/mesh/driver.hpp>
#include <covey/net/detail/relay.hpp>

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <vector>

namespace covey::detail {

/// See mesh/README.md. Thread-safe. The table and the driver must be closed first, and must exist until `close` has returned.
class reach_service {
public:
    reach_service(environment& env, net::link_table& links, mesh::driver& membership, const cluster_id& cluster, peer_id self,
                  const mesh::config& timing);

    /// Returns true if a mesh frame is for `on_message`.
    static bool is_message(bytes_view bytes) noexcept {
        return mesh::detail::is_callback_request(bytes) || net::detail::is_tunnel_message(bytes);
    }
    /// Throws errc::bad_message.
    void on_message(net::link& from, bytes_view bytes);
    /// See mesh::driver_callbacks. @{
    void on_request(bytes_view bytes);
    void on_suspected();
    /// @}
    void on_members_changed();
    /// See net::link_events. @{
    bool on_dial_unanswered(const net::unanswered_dial& dial);
    void on_link_down(const net::link& lost) { m_relay->on_link_down(lost); }
    /// @}
    void close() { m_relay->close(); }

private:
    using request = mesh::detail::callback_request;
    /// A request is sent to so many successors of its target on the ring, and to as many peers that this one has links to.
    static constexpr std::size_t helpers_max = 3;
    static constexpr duration dial_timeout = std::chrono::seconds(3);

    void ask(const mesh::view& view, const member& target);
    void answer(const member& origin);
    void forward(const mesh::view& view, request what);
    /// Sends it over a link if there is one, and else as a datagram.
    void send(const member& to, const request& what);
    /// Returns up to `count` members other than `target` that this peer has a direct link to; those that accept connections first.
    std::vector<peer_id> pick_linked(const mesh::view& view, peer_id target, std::size_t count);
    bool has_asked(peer_id origin);

    environment& m_env;
    net::link_table& m_links;
    mesh::driver& m_membership;
    const cluster_id m_cluster;
    const peer_id m_self;
    const std::shared_ptr<net::detail::relay> m_relay;
    std::atomic<bool> m_may_be_hidden{false};  // somebody could not reach this peer

    std::mutex m_mutex;
    std::map<peer_id, time_point> m_asked_by;  // members whose request has come, until when that counts
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/mesh/impl/reach_service.ipp>
#endif
