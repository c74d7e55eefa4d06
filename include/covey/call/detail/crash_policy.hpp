// Decides where a call runs next after its peer was lost.
#pragma once

#include <covey/call/crash.hpp>

#include <algorithm>
#include <cstdint>

namespace covey::detail {

/// The state of one call. A state machine without I/O.
class crash_policy {
public:
    enum class placement : std::uint8_t {
        anywhere,
        avoid_main,  ///< on the main peer only if no worker is left
        alone,       ///< on a worker that takes no other call meanwhile
    };
    enum class verdict : std::uint8_t {
        retry,       ///< as after any lost link
        free_retry,  ///< it does not count against `retries`
        fail,
    };
    static constexpr int max_crashes = 8;

    placement next_placement() const noexcept { return m_placement; }
    /// Returns true if the call may have caused a crash, so that it fails rather than run on the main peer.
    bool is_suspect() const noexcept { return m_is_suspect; }

    /// The peer was killed, or lost for an unknown reason. That is rarely the call's fault, unless it happens again.
    /// A launcher replaces the worker, so caution costs little there.
    verdict on_loss(bool has_launcher) noexcept {
        if (++m_losses > 1 || has_launcher) escalate(placement::avoid_main);
        return verdict::retry;
    }

    verdict on_crash(crash_error::role role) noexcept {
        using enum crash_error::role;
        const bool is_proven = m_is_suspect && (role == culprit || role == only_call);
        if (is_proven || ++m_crashes == max_crashes) return verdict::fail;
        m_is_suspect = m_is_suspect || role != bystander;
        // A long call would never finish among inputs that keep crashing.
        escalate(m_is_suspect || m_crashes > 2 ? placement::alone : placement::avoid_main);
        return verdict::free_retry;
    }

private:
    void escalate(placement to) noexcept { m_placement = std::max(m_placement, to); }

    int m_losses = 0;
    int m_crashes = 0;
    placement m_placement = placement::anywhere;
    bool m_is_suspect = false;
};

}  // namespace covey::detail
