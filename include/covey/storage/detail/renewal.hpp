// When credentials are read again. No I/O and no clock.
#pragma once

#include <covey/storage/detail/aws.hpp>

#include <algorithm>
#include <utility>

namespace covey::storage::detail::aws {

class renewal {
public:
    using time_point = wall_clock::time_point;
    static constexpr std::chrono::seconds min_pause{1}, max_failure_pause{30};

    /// Also true after the clock was set back.
    bool is_due(time_point now) const noexcept { return now >= m_due || now < m_read_at; }
    bool is_usable(time_point now) const noexcept { return now < m_current.expiry; }
    const s3_credentials& keys() const noexcept { return m_current.keys; }

    void on_read(expiring_credentials fresh, time_point now, wall_clock::duration max_age) {
        m_current = std::move(fresh);
        schedule(now, max_age);
    }
    /// The current credentials stay in use until they expire.
    void on_failure(time_point now) { schedule(now, max_failure_pause); }
    void on_refusal(const s3_credentials& refused) {
        if (refused == m_current.keys) m_due = std::min(m_due, m_read_at + min_pause);
    }

private:
    void schedule(time_point now, wall_clock::duration max_pause) {
        m_read_at = now;
        m_due = now + std::clamp<wall_clock::duration>((m_current.expiry - now) / 2, min_pause, max_pause);
    }

    expiring_credentials m_current{.expiry = {}};
    time_point m_read_at, m_due;
};

}  // namespace covey::storage::detail::aws
