// Learns how long a replica keeps an idle connection, so that a request which cannot be retried is not sent on one that is about to
// close. No I/O.
#pragma once

#include <algorithm>
#include <chrono>

namespace peerd::relaying {

class keep_alive_policy {
public:
    using duration = std::chrono::steady_clock::duration;
    using time_point = std::chrono::steady_clock::time_point;

    /// A connection is still open after being idle for so long. Simple programs close after each response without saying so, and on a
    /// busy machine that takes a moment.
    void note_open(duration idle) noexcept {
        m_longest_open = std::max(m_longest_open, idle);
        m_keeps_alive |= idle >= std::chrono::milliseconds(250);
    }
    /// It has answered a second request on a connection.
    void note_reused() noexcept { m_keeps_alive = true; }
    /// It has closed a connection after so long, without announcing that. This counts for a minute.
    void note_closed(duration idle, time_point now) noexcept {
        if (now < m_forget_at && idle > 2 * m_shortest_closed) return;
        m_shortest_closed = now < m_forget_at ? std::min(m_shortest_closed, idle) : idle;
        m_forget_at = now + std::chrono::minutes(1);
    }
    void forget_proof() noexcept {
        m_keeps_alive = false;
        m_longest_open = {};
    }

    bool is_safe(duration idle, time_point now) const noexcept {
        constexpr duration margin = std::chrono::milliseconds(20);
        if (now < m_forget_at && 2 * idle + margin >= m_shortest_closed) return false;
        return m_keeps_alive && idle < std::max(m_longest_open / 2, margin);
    }

private:
    duration m_longest_open{};
    duration m_shortest_closed{};
    time_point m_forget_at{};
    bool m_keeps_alive = false;
};

}  // namespace peerd::relaying
