#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/environment.hpp>

#include <limits>

namespace covey::rl {

bool spaces::accepts(std::span<const float> action) const noexcept {
    if (action.size() != action_size()) return false;
    if (!is_discrete()) return detail::all_finite(action);
    return action[0] >= 0 && action[0] < static_cast<float>(discrete_actions) && action[0] == std::floor(action[0]);
}

void spaces::validate() const {
    constexpr std::uint32_t size_max = 1U << 24;  // a float holds every integer up to this
    detail::require(observation_size >= 1 && observation_size <= size_max, "spaces: observation_size must be from 1 to 16,777,216");
    detail::require(discrete_actions <= size_max, "spaces: discrete_actions must be at most 16,777,216");
    detail::require(is_discrete() == action_low.empty() && action_low.size() == action_high.size(),
                    "spaces: set either discrete_actions, or action_low and action_high with the same size");
    constexpr float infinity = std::numeric_limits<float>::infinity();
    for (std::size_t i = 0; i < action_low.size(); ++i) {
        detail::require(action_low[i] <= action_high[i] && action_low[i] < infinity && action_high[i] > -infinity,
                        "spaces: there must be a number between each action_low and its action_high");
    }
}

}  // namespace covey::rl
