// Reads an option that limits a time, where the program's conversion to nanoseconds may have overflowed.
#pragma once

#include <covey/core/time.hpp>

#include <atomic>
#include <cstdio>

namespace covey {

/// Returns the limit that an option states. `seconds::max()` overflows to -1 s in the program's own conversion, and likewise for other
/// units. Those values keep the meaning that programs rely on, no limit, with a warning. -1 ms is a likely remainder of a budget, so
/// it stays negative.
inline duration limit_option(duration given) noexcept {
    if (given.count() >= 0) [[likely]]
        return given;
    constexpr duration day = std::chrono::hours(24);
    const bool is_overflow = given == std::chrono::microseconds(-1) || given == std::chrono::seconds(-1) ||
                             given == std::chrono::minutes(-1) || given == std::chrono::hours(-1) || given == -day;
    if (!is_overflow) return given;
    static std::atomic<bool> has_warned{false};
    if (!has_warned.exchange(true))
        std::fputs(
            "covey: warning: an option's time limit is exactly -1 second, minute, hour or the like, which is what their max() overflows "
            "to, "
            "so it counts as no limit. Write covey::duration::max() for that\n",
            stderr);
    return duration::max();
}

}  // namespace covey
