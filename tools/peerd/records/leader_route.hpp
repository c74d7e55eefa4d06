// Decides whether a daemon asks the leader itself or through another daemon, so that one broken link cuts nobody off. No I/O.
#pragma once

#include <peerd/records/records.hpp>

#include <algorithm>
#include <chrono>
#include <vector>

namespace peerd {

class leader_route {
public:
    using time = std::chrono::milliseconds;

    /// Returns the daemon that relays requests; 0: none. A relay is kept for a minute, or until another leader is known.
    daemon_id relay(daemon_id leader, time now) {
        if (leader != m_leader || now - m_since > std::chrono::minutes(1)) m_relay = 0;
        m_leader = leader;
        return m_relay;
    }

    /// Moves on after a request through `used` has failed: to each of `relays` in turn, and then back to the leader.
    void note_failure(daemon_id used, const std::vector<daemon_id>& relays, time now) {
        if (used != m_relay) return;
        auto next = std::find(relays.begin(), relays.end(), used);
        next = next == relays.end() ? relays.begin() : next + 1;
        m_relay = next == relays.end() ? 0 : *next;
        m_since = now;
    }

private:
    daemon_id m_leader = 0;
    daemon_id m_relay = 0;
    time m_since{};
};

}  // namespace peerd
