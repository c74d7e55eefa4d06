// One replica as one port sees it: its connections, and whether it can be reached.
#pragma once

#include <peerd/relay/hop_channel.hpp>
#include <peerd/relay/http2_session.hpp>
#include <peerd/relay/keep_alive_policy.hpp>
#include <peerd/relay/offers.hpp>
#include <peerd/relay/relay.hpp>

#include <vector>

namespace peerd::relaying {

class upstream final : public replica_user {
public:
    using request_entry = std::list<activity*>::iterator;

    /// Wakes `observer` when `is_usable` changes.
    upstream(reactor& loop, offer_table& offers, const replica_address& address, activity& observer);

    const std::string& id() const noexcept { return m_id; }
    const std::string& hop() const noexcept { return m_hop.address; }
    /// Returns 0 for a replica on another machine.
    std::uint16_t local_port() const noexcept { return m_port != 0 ? m_port : m_previous_port; }
    /// With a malformed secret, the replica cannot be reached.
    void set_secret(const std::string& secret);

    /// Returns null for a replica on this machine, and for one that cannot be reached.
    const hop_keys& keys() const noexcept { return m_keys; }

    bool is_ejected() const noexcept { return m_is_ejected; }
    bool is_usable() const noexcept { return !m_is_ejected && !is_silent(); }
    /// Returns true if its daemon has not answered for most of a second. The owners of requests are then woken repeatedly.
    bool is_silent() const noexcept;
    /// Returns true if that has lasted so long that even requests that cannot be retried should give up.
    bool is_lost() const noexcept;
    /// Makes it unusable until a trial connection succeeds.
    void eject() noexcept;

    request_entry add_request(activity& owner);
    void remove_request(request_entry entry) noexcept { m_requests.erase(entry); }
    std::size_t in_flight() const noexcept { return m_requests.size(); }
    std::size_t connections() const noexcept override { return m_requests.size() + m_idle.size() + m_sessions.size(); }

    std::unique_ptr<channel> connect(activity& owner);
    /// The same, but it also reaches a replica on this machine that has been withdrawn.
    std::unique_ptr<channel> connect_to_process(activity& owner) {
        return m_offer ? std::make_unique<replica_channel>(owner, local_port()) : connect(owner);
    }
    /// Returns a stream of an HTTP/2 connection, which it dials unless it has one with room.
    std::unique_ptr<channel> open_stream(activity& owner);
    /// Returns an idle connection, or null. A request that cannot be retried gets one only if keep_alive_policy allows that.
    std::unique_ptr<channel> reuse(activity& owner, bool can_retry);
    /// Takes a connection whose request has been answered.
    void keep(std::unique_ptr<channel> connection, bool was_reused);
    /// Count the requests on new connections that have no byte of a response yet. @{
    void add_new_connection();
    void remove_new_connection() noexcept;
    /// @}
    void close_idle() noexcept {
        m_idle.clear();
        m_keep_alive.forget_proof();
    }
    /// Call it when a reused connection has ended without a response.
    void note_stale_connection() noexcept { m_keep_alive.note_closed({}, loop().now()); }

    /// What its connections have shown; nothing while that is unknown. @{
    bool speaks_http1() const noexcept { return m_speaks_http1; }
    void set_speaks_http1() noexcept { m_speaks_http1 = true; }
    std::optional<bool> speaks_http2() const noexcept { return m_speaks_http2; }
    void set_speaks_http2(bool does) noexcept { m_speaks_http2 = does; }
    void learn(const replica_facts& facts) noexcept;
    /// @}

private:
    struct idle_connection {
        std::unique_ptr<channel> connection;
        clock::time_point since;
    };
    struct shared_connection {
        std::unique_ptr<channel> transport;
        std::unique_ptr<http2_session> session;
        clock::time_point last_used;
    };

    void step() override;
    void on_exception() noexcept override {}
    void check_idle();
    void advance_sessions();
    bool should_free_thread();
    void try_to_readmit();
    void exchange_heartbeats();
    std::unique_ptr<hop_channel> dial_daemon(activity& owner);

    std::string m_id;
    activity& m_observer;
    std::list<activity*> m_requests;
    std::vector<idle_connection> m_idle;  // the oldest first
    std::size_t m_new_connections = 0;
    clock::time_point m_last_progress;  // of those
    keep_alive_policy m_keep_alive;
    std::list<shared_connection> m_sessions;
    std::optional<bool> m_speaks_http2;
    bool m_speaks_http1 = false;
    bool m_is_ejected = false;
    std::unique_ptr<channel> m_trial;
    clock::time_point m_trial_start;

    // Of a replica on this machine.
    std::optional<offer_table::subscription> m_offer;
    std::uint16_t m_port = 0;
    std::uint16_t m_previous_port = 0;  // a withdrawn replica still answers its requests

    // Of one on another machine.
    hop_address m_hop;
    hop_keys m_keys;
    std::unique_ptr<hop_channel> m_heartbeats;
    clock::time_point m_next_tick;
    unsigned m_silent_ticks = 0;  // not a time, so that a pause of this process ejects nobody
};

}  // namespace peerd::relaying
