// Limits and times of links, and what they count.
#pragma once

#include <covey/core/error.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

namespace covey::net {

/// Every member has a default that suits a cluster in one room.
struct link_config {
    duration handshake_timeout = std::chrono::seconds(2);   ///< from the connection to both hellos
    duration ping_after = std::chrono::seconds(5);          ///< nothing received for so long: ask whether it is alive
    duration silence_max = std::chrono::seconds(20);        ///< nothing received for so long: the link is lost
    unsigned membership_patience = 12;                      ///< times both on a link for the membership, which has its own probes
    duration goodbye_timeout = std::chrono::seconds(1);     ///< how long a goodbye may wait behind what is still to be sent
    std::uint32_t body_bytes_max = 128u * 1024u * 1024u;    ///< the largest message that this side takes, but see message_bytes_max
    std::size_t handshake_bytes_max = 4096;                 ///< bytes read from a side that has not introduced itself; where
                                                            ///< certificates are shown, tls_context::certificates_bytes_max more
    std::size_t read_bytes = std::size_t{16} * 1024;        ///< bytes asked of the socket at a time
    std::size_t send_high = std::size_t{8} * 1024 * 1024;   ///< above so many waiting bytes the link is congested
    std::size_t send_low = std::size_t{2} * 1024 * 1024;    ///< at so many it no longer is
    std::size_t send_max = std::size_t{256} * 1024 * 1024;  ///< above so many waiting bytes calls are refused (errc::overloaded),
                                                            ///< and an answer that nobody reads closes the link
    /// Pings and messages of the membership that the other side may send in a second; with more the link is closed (errc::overloaded).
    /// Calls are bounded by the credit granted (peer_config::call_credit).
    std::uint32_t talk_per_second_max = 10000;
    /// Bytes of arguments that the other side's calls may hold here at a time; a call above that is refused (errc::overloaded) and does
    /// not run. A single call always may; those below `served_bytes_least` are not counted.
    std::uint64_t served_bytes_max = std::uint64_t{4} * 1024 * 1024 * 1024;
    static constexpr std::uint32_t served_bytes_least = 4096;  ///< see served_bytes_max
    /// Max size of a call, a reply or a stream item that this side accepts; 0: `body_bytes_max`. If both have their defaults, a peer
    /// uses the size of its memory (peer_config::memory_mib). A peer also adds this limit to the default of `served_bytes_max`.
    std::uint64_t message_bytes_max = 0;

    /// Returns the max size of a call, a reply or a stream item.
    std::uint64_t message_limit() const noexcept { return message_bytes_max != 0 ? message_bytes_max : body_bytes_max; }
};

/// Bounds of all links of a peer together, and what happens at each.
struct link_limits {
    std::size_t links_max = 4096;      ///< links of all states; above: connections and dials are refused (errc::overloaded)
    std::size_t callers_max = 1024;    ///< of them, links of those that may only call (link_role::call, link_role::deploy); above: the same
    std::size_t handshakes_max = 128;  ///< accepted connections that have not introduced themselves; above: the oldest is closed
    std::size_t waiting_max = 4096;    ///< callers of `connect` that wait; above: errc::overloaded
    std::size_t failures_max = 1024;   ///< endpoints whose last dial failed that are remembered; above: the oldest is forgotten
    duration backoff_min = std::chrono::milliseconds(50);  ///< an endpoint is not dialled again before this, doubled each time,
    duration backoff_max = std::chrono::seconds(2);        ///< at most this; jittered to between half and the whole
    duration retire_after = std::chrono::seconds(10);      ///< a second link to the same peer is closed when unused for so long,
                                                           ///< and one for the membership, unless it is the newest we made
    duration replace_within = std::chrono::seconds(60);    ///< a link that proved a key since removed, or came by an authority no longer
                                                           ///< believed, takes no new calls, and is closed when it has none or after this
};

/// A moment's reading of a link's counters. Bytes are those on the network, encryption included.
struct link_statistics {
    /// Since it began. @{
    std::uint64_t frames_in = 0;
    std::uint64_t frames_out = 0;
    std::uint64_t bytes_in = 0;
    std::uint64_t bytes_out = 0;
    /// @}
    std::size_t bytes_waiting = 0;  ///< not yet taken by the socket
    std::int64_t calls_in = 0;      ///< received and not yet answered
    std::int64_t calls_out = 0;     ///< sent and not yet answered
    std::uint64_t work_frames = 0;  ///< both ways, without hello, goodbye, ping and pong
};

/// What a link_table has counted since its start.
struct link_table_statistics {
    std::size_t links = 0;            ///< up now
    std::size_t outdated = 0;         ///< of them, those that are being replaced (link_limits::replace_within)
    std::size_t handshakes = 0;       ///< accepted and not yet up or down
    std::uint64_t dials = 0;          ///< connections that this peer tried to make
    std::uint64_t dial_failures = 0;  ///< those that came to nothing
    std::uint64_t accepted = 0;       ///< connections that others have made
    /// Connections that never came up, either side's, and links that this side closed for what the other side did; by reason.
    std::vector<std::pair<errc, std::uint64_t>> rejections;

    /// How often for this reason.
    std::uint64_t rejected(errc why) const noexcept {
        for (const auto& [code, count] : rejections) {
            if (code == why) return count;
        }
        return 0;
    }
};

}  // namespace covey::net
