// The decisions of a rolling update: a state machine without I/O.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>

namespace covey::serve::detail {

/// The pool replaces outdated instances. This decides whether the update has succeeded, and unblocks it. Not thread-safe.
class rollout_policy {
public:
    /// How long a successor waits for resources before it gets those of an outdated instance.
    static constexpr duration resource_wait = std::chrono::seconds(1);

    struct observation {
        std::size_t outdated = 0;   ///< ready instances of other versions
        std::size_t current = 0;    ///< ready instances of the wanted version
        bool is_blocked = false;    ///< an instance waits for resources, and none is loading or stopping
        bool expects_more = false;  ///< an instance is loading, or will get the resources of one that is stopping
    };
    enum class action : std::uint8_t { none, remove_outdated, commit, roll_back };

    /// `timeout` limits the time without progress.
    rollout_policy(duration window, duration timeout) noexcept : m_window(window), m_timeout(timeout) {}

    void begin(time_point now) noexcept {
        *this = rollout_policy(m_window, m_timeout);
        m_is_updating = true;
        m_progress_at = now;
    }
    bool is_updating() const noexcept { return m_is_updating; }
    /// A new instance has thrown, timed out or failed a health check.
    void on_failure() noexcept { m_has_failed = true; }
    /// A new instance was lost with its peer. The loss of one peer may be a coincidence.
    void on_loss(peer_id where) noexcept {
        if (m_lost && m_lost != where) on_failure();
        m_lost = where;
        m_complete_since = never;
    }

    action step(const observation& seen, time_point now) noexcept {
        if (m_is_updating) {
            m_to_replace = std::max(m_to_replace, seen.outdated);
            const bool is_complete = seen.outdated == 0 && seen.current != 0 && (seen.current >= m_to_replace || !seen.expects_more);
            m_complete_since = is_complete ? std::min(m_complete_since, now) : never;
            if (is_complete || seen.outdated != m_outdated) m_progress_at = now;
            m_outdated = seen.outdated;
            m_has_failed = m_has_failed || now >= after(m_progress_at, m_timeout);
            m_is_updating = !m_has_failed && now < after(m_complete_since, m_window);
            if (!m_is_updating) m_next_removal_at = 0;
            if (!m_is_updating) return m_has_failed ? action::roll_back : action::commit;
        }
        if (seen.outdated == 0) m_next_removal_at = 0;
        m_blocked_since =
            seen.is_blocked && seen.outdated != 0 && seen.current >= m_next_removal_at ? std::min(m_blocked_since, now) : never;
        if (now < after(m_blocked_since, resource_wait)) return action::none;
        m_blocked_since = never;
        m_next_removal_at = seen.current + 1;
        return action::remove_outdated;
    }

private:
    duration m_window;
    duration m_timeout;
    bool m_is_updating = false;
    bool m_has_failed = false;
    peer_id m_lost;
    std::size_t m_outdated = 0;
    std::size_t m_to_replace = 0;
    std::size_t m_next_removal_at = 0;  // so many current instances, because other work may take the freed resources
    time_point m_progress_at{};
    time_point m_complete_since = never;
    time_point m_blocked_since = never;
};

}  // namespace covey::serve::detail
