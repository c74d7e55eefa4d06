// How windows and batches grow with the round trip of a path. No I/O.
#pragma once

#include <covey/core/time.hpp>

#include <algorithm>
#include <chrono>
#include <cstddef>

namespace covey::detail {

/// Returns zero for a round trip that the default windows cover. Longer ones count up to a bound, which bounds all that follows from them.
constexpr duration significant_round_trip(duration measured) noexcept {
    return measured < std::chrono::microseconds(250) ? duration::zero() : std::min<duration>(measured, std::chrono::milliseconds(200));
}

/// Returns the bytes to keep in flight: twice what 10 Gbit/s carry in a round trip, because credit is renewed after half a window.
constexpr std::size_t path_window(duration round_trip, std::size_t min_bytes, std::size_t max_bytes) noexcept {
    return std::max(min_bytes, std::min(static_cast<std::size_t>(round_trip.count()) * 5 / 2, max_bytes));
}

/// Returns how much work a peer takes ahead. It asks for more when half is left, so that half must outlast a round trip.
/// On a short path, twice as much raises the efficiency of a map of 1 ms calls by only 0.01.
constexpr duration prefetch_horizon(duration round_trip) noexcept { return std::chrono::milliseconds(8) + 3 * round_trip; }

/// Returns a number of calls in flight that suits a short path, multiplied as the horizon is.
constexpr std::size_t calls_for_path(std::size_t calls, duration round_trip) noexcept {
    return calls * static_cast<std::size_t>(prefetch_horizon(round_trip).count()) / static_cast<std::size_t>(prefetch_horizon({}).count());
}

}  // namespace covey::detail
