// Time as every room sees it: nanoseconds on the clock of an environment, real or simulated.
#pragma once

#include <covey/core/time_span.hpp>

// With libstdc++ these are the clocks and durations of <chrono>, without its calendar: that brings streams and locales, which would be a tenth
// of what a file that includes covey costs.
#if __has_include(<bits/chrono.h>)
#include <bits/chrono.h>
#else
#include <chrono>
#endif

namespace covey {

/// All spans of time in covey are of nanoseconds. Parameters take them as `time_span`.
using duration = std::chrono::nanoseconds;

/// The clock of an environment. It has no now(): ask the environment, so that a simulated one can answer.
struct environment_clock {
    /// What `<chrono>` asks of a clock. @{
    using duration = covey::duration;
    using rep = duration::rep;
    using period = duration::period;
    using time_point = std::chrono::time_point<environment_clock, duration>;
    static constexpr bool is_steady = true;
    /// @}
};

/// A moment on the clock of one environment; meaningless in another process.
using time_point = environment_clock::time_point;

/// "No deadline".
inline constexpr time_point never = time_point::max();

namespace detail {

/// Before every reading of a clock, and late enough for one to be subtracted from it.
inline constexpr time_point long_ago{duration::min() / 2};

}  // namespace detail

/// `t + d` without overflow: the result is at most `never`, and a negative `d` goes back at most to 146 years before the clock's epoch.
constexpr time_point after(time_point t, time_span d) noexcept {
    if (d.count() >= 0) return t.time_since_epoch() > duration::max() - d ? never : t + d;
    return t < detail::long_ago - d ? detail::long_ago : t + d;
}

namespace detail {

/// A time_point to which one of any precision converts.
struct any_time_point : time_point {
    constexpr any_time_point() noexcept = default;
    constexpr any_time_point(time_point t) noexcept : time_point(t < long_ago ? long_ago : t) {}
    template <class Duration>
    constexpr any_time_point(std::chrono::time_point<environment_clock, Duration> t) noexcept
        : time_point(after(time_point(), t.time_since_epoch())) {}
};

/// `factor * d` without overflow, for a factor of at least 1.
constexpr duration times(duration::rep factor, duration d) noexcept {
    if (factor > 1 && d > duration::max() / factor) return duration::max();
    return factor > 1 && d < duration::min() / factor ? duration::min() : factor * d;
}

/// Limits a wait for the standard library, which adds it to its clock without a check.
constexpr duration for_system_wait(duration d) noexcept {
    constexpr duration longest = duration::max() / 2;
    return d.count() < 0 ? duration::zero() : d < longest ? d : longest;
}

}  // namespace detail

}  // namespace covey
