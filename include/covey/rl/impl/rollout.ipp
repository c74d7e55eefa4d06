#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/rollout.hpp>

#include <algorithm>

namespace covey::rl {

namespace detail {

inline std::size_t count_endings(std::span<const ending> endings) {
    return endings.size() - static_cast<std::size_t>(std::count(endings.begin(), endings.end(), ending::none));
}

}  // namespace detail

void rollout::validate(const spaces& expected) const {
    detail::require(
        size() != 0 && endings.size() == size() && log_probabilities.size() == size() && endings.back() != ending::none,
        "a rollout needs at least one transition, a log-probability and an entry in endings for each, and an ending at the last");
    detail::require(observations.size() == size() * expected.observation_size && actions.size() == size() * expected.action_size() &&
                        final_observations.size() == detail::count_endings(endings) * expected.observation_size,
                    "the rollout does not fit the spaces; use those of its environment");
    for (std::size_t i = 0; i < size(); ++i)
        detail::require(expected.accepts(detail::row_of(actions, i, expected.action_size())), "the rollout has an invalid action");
    for (const std::vector<float>* values : {&observations, &final_observations, &rewards, &log_probabilities})
        detail::require(detail::all_finite(*values), "the rollout has a value that is not finite");
}

std::vector<float> successors(std::span<const ending> endings, std::span<const float> rows, std::span<const float> final_rows) {
    const std::size_t width = endings.empty() ? 0 : rows.size() / endings.size();
    detail::require(rows.size() == endings.size() * width && final_rows.size() == detail::count_endings(endings) * width &&
                        (endings.empty() || endings.back() != ending::none),
                    "successors: each transition needs a row, each ending a final row, and the last transition an ending");
    std::vector<float> next;
    next.reserve(rows.size());
    std::size_t finals = 0;
    for (std::size_t i = 0; i < endings.size(); ++i) {
        const auto row = endings[i] == ending::none ? detail::row_of(rows, i + 1, width) : detail::row_of(final_rows, finals++, width);
        next.insert(next.end(), row.begin(), row.end());
    }
    return next;
}

}  // namespace covey::rl
