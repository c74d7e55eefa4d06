// Checks of arguments.
#pragma once

#include <covey/core/error.hpp>

#include <algorithm>
#include <cmath>
#include <span>

namespace covey::rl::detail {

inline void require(bool holds, const char* message) {
    if (!holds) throw error(errc::bad_argument, message);
}

/// False for NaN.
inline bool is_fraction(double value) noexcept { return value >= 0 && value <= 1; }

inline bool all_finite(std::span<const float> values) noexcept {
    return std::all_of(values.begin(), values.end(), [](float value) { return std::isfinite(value); });
}

/// Returns one of the contiguous rows of that width.
template <class Rows>
auto row_of(Rows& rows, std::size_t index, std::size_t width) {
    return std::span(rows).subspan(index * width, width);
}

}  // namespace covey::rl::detail
