// Pauses between retries.
#pragma once

#include <covey/core/time.hpp>

#include <algorithm>
#include <cstdint>

namespace covey::util {

/// Pauses that double up to a bound. It has no clock and no random source, so simulations that use it replay.
struct backoff {
    duration min;  ///< the first pause
    duration max;  ///< the longest pause

    /// Returns the pause that follows `previous`, or the first one if that is zero.
    constexpr duration after(duration previous) const noexcept {
        return previous > max / 2 ? max : std::min(std::max(2 * previous, min), max);
    }
    /// Returns the pause before a retry. The first retry is number 0.
    constexpr duration at(std::uint64_t retry) const noexcept {
        duration pause = std::min(min, max);
        for (; retry != 0 && pause.count() > 0 && pause < max; --retry) pause = after(pause);
        return pause;
    }
    /// Returns between half and all of that pause, depending on the caller's random bits.
    constexpr duration at(std::uint64_t retry, std::uint64_t random) const noexcept {
        const duration half = at(retry) / 2;
        return half.count() <= 0 ? at(retry) : half + duration(random % static_cast<std::uint64_t>(half.count()));
    }
};

}  // namespace covey::util
