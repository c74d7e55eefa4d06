// A pool's two clocks and their timers. One Asio timer, the tick, serves both.
#pragma once

#include <covey/sched/impl/pool_state.hpp>

#include <ctime>

namespace covey {

namespace detail {
inline constexpr duration pause_poll_interval = std::chrono::milliseconds(100);
}

COVEY_INLINE void pool::hold_clock_while(unique_function<bool()> is_paused) {
    if (!m_state->skips_pauses) throw error(errc::bad_argument, "hold_clock_while needs a pool created with .skip_pauses = true");
    const std::lock_guard lock(m_state->timers_mutex);
    m_state->is_paused = std::move(is_paused);
}

COVEY_INLINE duration pool::skipped_time() const noexcept { return m_state->clock.skipped(); }

COVEY_INLINE time_point pool::state::real_now() const noexcept {
    if (!skips_pauses) return steady_now()();
    timespec now{};
    ::clock_gettime(CLOCK_BOOTTIME, &now);  // unlike the steady clock, it runs while the machine is suspended
    return time_point(std::chrono::seconds(now.tv_sec) + duration(now.tv_nsec));
}

COVEY_INLINE void pool::state::arm(timer& t, time_point when) {
    const std::lock_guard lock(timers_mutex);
    timers.push(t, when);
    if (!is_clock_held || when <= clock.now()) set_tick(after(when, clock.skipped()));
}

COVEY_INLINE void pool::state::arm_real(timer& t, time_point when) {
    if (!skips_pauses) return arm(t, when);
    const std::lock_guard lock(timers_mutex);
    const bool is_first = when < real_timers.earliest();
    real_timers.push(t, when);
    if (is_first) set_tick(next_tick());
}

COVEY_INLINE bool pool::state::cancel(timer& t) noexcept {
    const std::lock_guard lock(timers_mutex);
    return timers.remove(t) || real_timers.remove(t);  // the tick stays: one early wake-up costs less than a system call for each cancel
}

COVEY_INLINE void pool::state::beat_clock() noexcept {
    const time_point now = steady_now()();
    if (!skips_pauses || now < last_beat + detail::pause_poll_interval) return;
    last_beat = now;
    is_clock_held = is_paused && is_paused();
    clock.beat(is_clock_held);
}

COVEY_INLINE time_point pool::state::next_tick() noexcept {
    if (!skips_pauses) return timers.earliest();
    time_point next = last_beat + (is_clock_held ? detail::pause_poll_interval : clock_type::beat_interval);
    if (!is_clock_held || timers.earliest() <= clock.now()) next = std::min(next, after(timers.earliest(), clock.skipped()));
    if (real_timers.empty()) return next;
    const time_point real = real_now();
    return std::min(next, after(steady_now()(), std::max(real_timers.earliest(), real) - real));
}

/// Moves the tick to `when` if that is earlier.
COVEY_INLINE void pool::state::set_tick(time_point when) {
    if (when >= tick_at) return;
    if (tick_at == never) io_users.fetch_add(1, std::memory_order_relaxed);
    tick_at = when;
    tick.expires_at(std::chrono::steady_clock::time_point(tick_at.time_since_epoch()));
    tick.async_wait([this, set_for = tick_at](const std::error_code& error) {
        if (!error) on_tick(set_for);
    });
}

COVEY_INLINE void pool::state::on_tick(time_point set_for) noexcept {
    on_event();
    // A bounded number at a time; if more are due the next tick is at once, after what else is ready.
    timer* due[64];
    std::size_t n = 0;
    {
        const std::lock_guard lock(timers_mutex);
        beat_clock();
        const time_point now = clock.now();
        const time_point real = real_timers.empty() ? now : real_now();
        for (; n < std::size(due); ++n) {
            // The most overdue first, so that a late tick keeps the order of a sleep and its timeout.
            const bool is_real_first =
                !real_timers.empty() && real_timers.earliest() < after(timers.earliest(), std::max(real - now, duration::zero()));
            due[n] = is_real_first ? real_timers.pop_due(real) : timers.pop_due(now);
            if (due[n] == nullptr) break;
        }
    }
    // A popped timer belongs to us until it has fired: `cancel` says false, so its owner waits.
    for (std::size_t i = 0; i < n; ++i) due[i]->fire();
    const std::lock_guard lock(timers_mutex);
    if (tick_at != set_for) return;  // somebody armed an earlier one meanwhile
    tick_at = never;
    io_users.fetch_sub(1, std::memory_order_relaxed);
    set_tick(next_tick());
}

}  // namespace covey
