#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/normalization.hpp>

#include <algorithm>
#include <cmath>

namespace covey::rl {

void running_moments::add(std::span<const float> row) {
    detail::require(count == 0 || (row.size() == means.size() && row.size() == squares.size()), "running_moments: the rows differ in size");
    means.resize(row.size());
    squares.resize(row.size());
    ++count;
    for (std::size_t i = 0; i < row.size(); ++i) {  // Welford's method
        const double difference = row[i] - means[i];
        means[i] += difference / count;
        squares[i] += difference * (row[i] - means[i]);
    }
}

double running_moments::scale(std::size_t column) const { return count < 2 ? 1 : 1 / std::sqrt(squares.at(column) / count + 1e-8); }

std::vector<float> observation_scaler::operator()(std::span<const float> rows) const {
    std::vector<float> scaled(rows.begin(), rows.end());
    if (mean.empty()) return scaled;
    detail::require(scale.size() == mean.size() && rows.size() % mean.size() == 0 && limit > 0,
                    "observation_scaler: it does not fit the observations; create it with the environment's spaces");
    for (std::size_t begin = 0; begin < rows.size(); begin += mean.size()) {
        for (std::size_t i = 0; i < mean.size(); ++i) scaled[begin + i] = std::clamp((rows[begin + i] - mean[i]) * scale[i], -limit, limit);
    }
    return scaled;
}

void normalizer::add(const rollout& batch, const spaces& shapes, double discount) {
    batch.validate(shapes);
    const std::size_t mask_size = options.has_action_mask ? shapes.discrete_actions : 0;
    detail::require(mask_size <= shapes.observation_size, "has_action_mask: an observation needs a value for each action");
    detail::require(!options.normalize_rewards || batch.environments.size() * batch.steps == batch.size(),
                    "normalize_rewards: the rollout needs `steps` transitions for each of its `environments`");
    for (std::size_t i = 0; options.normalize_observations && i < batch.size(); ++i)
        observations.add(detail::row_of(batch.observations, i, shapes.observation_size).first(shapes.observation_size - mask_size));
    for (std::size_t i = 0; options.normalize_rewards && i < batch.size(); ++i) {
        double& sum = current[batch.environments[i / batch.steps]];
        sum = discount * sum + batch.rewards[i];
        const auto rounded = static_cast<float>(std::clamp(sum, -1e38, 1e38));
        returns.add({&rounded, 1});
        if (batch.endings[i] == ending::terminated || batch.endings[i] == ending::truncated) sum = 0;
    }
}

observation_scaler normalizer::scaler(const spaces& shapes) const {
    if (!options.normalize_observations) return {};
    const std::size_t size = shapes.observation_size;
    observation_scaler made{std::vector<float>(size, 0), std::vector<float>(size, 1), static_cast<float>(options.limit)};
    for (std::size_t i = 0; i < std::min(size, observations.means.size()); ++i) {
        made.mean[i] = static_cast<float>(observations.means[i]);
        made.scale[i] = static_cast<float>(observations.scale(i));
    }
    return made;
}

void normalizer::scale_rewards(std::span<float> rewards) const {
    if (!options.normalize_rewards) return;
    const double scale = returns.scale(0);
    for (float& each : rewards) each = static_cast<float>(std::clamp(each * scale, -options.limit, options.limit));
}

}  // namespace covey::rl
