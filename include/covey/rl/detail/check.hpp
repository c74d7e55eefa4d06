// Checks of arguments.
#pragma once

#include <covey/core/error.hpp>
#include <covey/rl/environment.hpp>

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

/// Returns the action mask at the end of one of the observations.
inline std::span<const float> mask_of(std::span<const float> observations, std::size_t index, const spaces& shapes) {
    require(shapes.is_discrete() && shapes.discrete_actions <= shapes.observation_size,
            "has_action_mask: the actions must be discrete, and an observation needs a value for each");
    const std::span<const float> mask = row_of(observations, index, shapes.observation_size).last(shapes.discrete_actions);
    require(std::all_of(mask.begin(), mask.end(), [](float value) { return value == 0 || value == 1; }),
            "has_action_mask: an observation must end with a 0 or 1 for each action");
    return mask;
}

}  // namespace covey::rl::detail
