// A clock that leaves out the time during which the process, or its job, was paused.
#pragma once

#include <covey/core/time.hpp>

#include <algorithm>
#include <atomic>
#include <concepts>
#include <mutex>
#include <optional>

namespace covey::detail {

/// A process cannot observe SIGSTOP or a breakpoint, so its owner calls `beat` regularly and a missing beat counts as a pause. Before
/// the first beat this equals the source clock. Thread-safe and monotonic.
template <std::invocable Source>
class running_clock {
public:
    /// The most that one pause adds to this clock.
    static constexpr duration max_gap = std::chrono::seconds(1);
    /// The longest time that the owner may leave between beats.
    static constexpr duration beat_interval = std::chrono::milliseconds(800);

    explicit running_clock(Source source = {}) noexcept : m_source(source) {}

    time_point now() noexcept {
        const time_point::rep horizon = m_horizon.load();
        const duration left_out = skipped();
        const time_point source = m_source();
        if (source.time_since_epoch().count() <= horizon && horizon == m_horizon.load()) [[likely]]
            return source - left_out;
        // The caller shows that the process runs, so time passes even if the beat is stuck behind it.
        const std::lock_guard lock(m_mutex);
        return m_held_at ? *m_held_at : extend(max_gap - beat_interval);
    }

    /// Records that the process runs. With `hold`, the clock stands still until a beat without it.
    void beat(bool hold) noexcept {
        const std::lock_guard lock(m_mutex);
        if (m_held_at) {
            const time_point source = m_source();
            m_skipped.store((source - *m_held_at).count());
            if (hold) return;
            m_held_at.reset();
            set_horizon(source + max_gap);
        } else if (hold) {
            const time_point horizon = set_horizon(time_point::min());
            m_held_at = std::min(m_source(), horizon) - skipped();
        } else {
            extend(max_gap);
        }
    }

    /// How far this clock is behind its source.
    duration skipped() const noexcept { return duration(m_skipped.load()); }

private:
    time_point set_horizon(time_point next) noexcept { return time_point(duration(m_horizon.exchange(next.time_since_epoch().count()))); }

    time_point extend(duration span) noexcept {
        const time_point source = m_source();
        const time_point horizon{duration(m_horizon.load())};
        if (source > horizon) m_skipped.fetch_add((source - horizon).count());
        if (horizon == never || source + span > horizon) set_horizon(source + span);
        return source - skipped();
    }

    Source m_source;
    std::atomic<time_point::rep> m_horizon{duration::max().count()};  // source time up to which the process is assumed to run
    std::atomic<duration::rep> m_skipped{0};
    std::mutex m_mutex;  // guards writes to those two, and the next
    std::optional<time_point> m_held_at;
};

}  // namespace covey::detail
