// A connection between two daemons that stands for one to a replica.
//
// It is TLS 1.3 with the accepting daemon's secret as the pre-shared key. Inside are frames: a kind, a 16-bit little-endian length, and
// that many bytes. The end of a stream is a frame too, so a daemon's death or a forged FIN cannot pass for it.
#pragma once

#include <peerd/relay/channel.hpp>

#include <covey/net/tls.hpp>

#include <string>
#include <vector>

namespace peerd::relaying {

/// Daemons of different versions exchange these numbers. Unknown ones are ignored.
enum class hop_frame : std::uint8_t {
    data = 0,
    end = 1,        ///< the sender's side has half-closed
    open = 2,       ///< from the dialling daemon, with a replica's id
    opened = 3,     ///< the replica has accepted the connection; with its program_protocol in one byte, and its token
    cut = 4,        ///< the replica has reset it
    withdrawn = 5,  ///< close this connection after the request in progress
    heartbeat = 6,  ///< the accepting daemon returns it
    session = 7,    ///< from the dialling daemon: a key, a session_event and a replica's id. Each is answered in order, with its result
    port = 8,       ///< before `opened`: the port at which the replica listens, in decimal
};

using hop_keys = std::shared_ptr<const covey::net::tls_context>;
hop_keys make_hop_keys(std::span<const covey::net::cluster_key> secrets);

class hop_channel final : public channel {
public:
    using role = covey::net::tls_session::role;

    hop_channel(activity& owner, descriptor socket, hop_keys keys, role side);
    ~hop_channel() override;

    bool is_authenticated() const noexcept { return m_tls.status() == covey::net::tls_session::state::open; }
    /// Frames wait for the handshake.
    void send_frame(hop_frame kind, std::string_view payload = {});
    void send_opened(const replica_facts& facts, std::uint16_t port) {
        add_frame(hop_frame::port, std::to_string(port));
        send_frame(hop_frame::opened, static_cast<char>(facts.protocol) + facts.token);
    }
    /// Returns 0 if the other daemon has not told it.
    std::uint16_t replica_port() const noexcept { return m_replica_port; }
    /// Returns the id from the `open` frame, or an empty string.
    const std::string& wanted_replica() const noexcept { return m_wanted_replica; }
    /// Returns true if a heartbeat has arrived since the last call.
    bool take_heartbeat() noexcept { return std::exchange(m_has_heartbeat, false); }
    /// Returns the payloads of the `session` frames that have arrived since the last call.
    std::vector<std::string> take_sessions() noexcept { return std::exchange(m_sessions, {}); }

    bool is_established() override { return m_facts.has_value(); }
    bool is_withdrawn() const noexcept override { return m_is_withdrawn; }
    const replica_facts* facts() const noexcept override { return m_facts ? &*m_facts : nullptr; }
    void send(std::string_view bytes) override;
    void end_output() override;

private:
    void on_received(std::string_view bytes) override;
    void on_frame(hop_frame kind, std::string_view payload);
    void add_frame(hop_frame kind, std::string_view payload);
    void send_frames();

    covey::net::tls_session m_tls;
    covey::byte_buffer m_incoming;
    covey::byte_buffer m_outgoing;
    std::string m_wanted_replica;
    std::vector<std::string> m_sessions;
    std::optional<replica_facts> m_facts;  // once it is opened
    std::size_t m_handshake_bytes = 0;
    std::uint16_t m_replica_port = 0;
    bool m_is_withdrawn = false;
    bool m_has_heartbeat = false;
    bool m_has_sent_end = false;
};

}  // namespace peerd::relaying
