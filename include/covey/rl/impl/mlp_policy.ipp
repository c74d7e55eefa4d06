#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/mlp_policy.hpp>

#include <algorithm>
#include <array>
#include <cmath>
#include <numbers>

namespace covey::rl {

namespace detail {

/// Computes Width outputs of a layer. The fixed width lets the compiler keep the sums in vector registers.
template <std::size_t Width>
void dense_block(std::span<const float> input, const float* weights, std::size_t stride, float* output) noexcept {
    std::array<float, Width> sums{};
    for (const float value : input) {
#pragma GCC unroll 16
        for (std::size_t i = 0; i < Width; ++i) sums[i] += value * weights[i];
        weights += stride;
    }
    for (std::size_t i = 0; i < Width; ++i) output[i] = sums[i] + weights[i];
}

inline void dense(std::span<const float> input, const float* weights, std::span<float> output) noexcept {
    constexpr std::size_t block = 16;
    std::size_t done = 0;
    for (; done + block <= output.size(); done += block) dense_block<block>(input, weights + done, output.size(), &output[done]);
    for (; done < output.size(); ++done) dense_block<1>(input, weights + done, output.size(), &output[done]);
}

inline void activate(activation function, std::span<float> values) noexcept {
    // std::tanh takes several times as long.
    for (float& value : values) value = function == activation::relu ? std::max(value, 0.0F) : 1 - 2 / (std::exp(2 * value) + 1);
}

struct choice {
    std::size_t action = 0;
    double log_probability = 0;
};

inline std::size_t best_of(std::span<const float> outputs) {
    return static_cast<std::size_t>(std::max_element(outputs.begin(), outputs.end()) - outputs.begin());
}

inline choice choose_by_logits(std::span<const float> logits, bool is_greedy, random_source& random) {
    std::size_t action = best_of(logits);
    const double top = logits[action];
    double total = 0;
    for (const float logit : logits) total += std::exp(logit - top);
    double left = random.uniform() * total;
    for (std::size_t i = 0; i < logits.size() && !is_greedy && left >= 0; ++i) {
        left -= std::exp(logits[i] - top);
        if (left < 0) action = i;
    }
    return {action, logits[action] - top - std::log(total)};
}

inline choice choose_by_values(std::span<const float> values, double epsilon, random_source& random) {
    const std::size_t best = best_of(values);
    const std::size_t action = random.chance(epsilon) ? random.below(values.size()) : best;
    return {action, std::log(epsilon / static_cast<double>(values.size()) + (action == best ? 1 - epsilon : 0))};
}

/// Returns the logarithm of the density.
inline double choose_normally(std::span<const float> means, std::span<const float> log_std, bool is_greedy, random_source& random,
                              std::span<float> action) {
    constexpr double turn = 2 * std::numbers::pi;
    double log_density = 0;
    for (std::size_t i = 0; i < means.size(); ++i) {
        const double radius = is_greedy ? 0 : std::sqrt(-2 * std::log(1 - random.uniform()));
        const double noise = radius * std::cos(turn * random.uniform());
        action[i] = static_cast<float>(means[i] + std::exp(log_std[i]) * noise);
        log_density -= 0.5 * (noise * noise + std::log(turn)) + log_std[i];
    }
    return log_density;
}

inline void check_outputs(std::span<const float> outputs, std::size_t width, bool fits, float epsilon, const action_batch& batch) {
    detail::require(width != 0 && outputs.size() == batch.size() * width && fits,
                    "the policy does not fit the environment's actions; create it with the environment's spaces");
    detail::require(batch.actions.size() == batch.size() * batch.spaces.action_size() && batch.log_probabilities.size() == batch.size(),
                    "action_batch: the outputs need one row for each random source");
    detail::require(detail::is_fraction(epsilon), "action_sampler: epsilon must be from 0 to 1");
    detail::require(detail::all_finite(outputs), "the policy's network has an output that is not finite; lower the learning rate");
}

inline choice choose_discretely(const action_sampler& how, std::span<const float> outputs, bool is_greedy, random_source& random) {
    return how.has_action_values ? choose_by_values(outputs, is_greedy ? 0 : how.epsilon, random)
                                 : choose_by_logits(outputs, is_greedy, random);
}

}  // namespace detail

void action_sampler::choose_allowed(std::span<const float> outputs, const action_batch& batch) const {
    const std::size_t width = batch.spaces.discrete_actions;
    detail::check_outputs(outputs, width, batch.observations.size() == batch.size() * batch.spaces.observation_size, epsilon, batch);
    std::vector<float> allowed, theirs;
    for (std::size_t i = 0; i < batch.size(); ++i) {
        const std::span<const float> mask = detail::mask_of(batch.observations, i, batch.spaces);
        allowed.clear();
        theirs.clear();
        for (std::size_t action = 0; action < width; ++action) {
            if (mask[action] == 0) continue;
            allowed.push_back(static_cast<float>(action));
            theirs.push_back(outputs[i * width + action]);
        }
        detail::require(!allowed.empty(), "has_action_mask: an observation allows no action; end the episode instead");
        const detail::choice chosen = detail::choose_discretely(*this, theirs, batch.is_greedy, batch.random[i]);
        batch.actions[i] = allowed[chosen.action];
        batch.log_probabilities[i] = static_cast<float>(chosen.log_probability);
    }
}

void action_sampler::choose_squashed(std::span<const float> outputs, const action_batch& batch) const {
    const std::vector<float>&low = batch.spaces.action_low, &high = batch.spaces.action_high;
    const std::size_t width = low.size();
    detail::check_outputs(outputs, 2 * width, high.size() == width && detail::all_finite(low) && detail::all_finite(high), epsilon, batch);
    for (std::size_t i = 0; i < batch.size(); ++i) {
        const std::span<const float> row = detail::row_of(outputs, i, 2 * width);
        const bool is_uniform = !batch.is_greedy && batch.random[i].chance(epsilon);
        double log_density = 0;
        for (std::size_t j = 0; j < width; ++j) {
            const float log_deviation = std::clamp(row[width + j], log_std_min, log_std_max);
            float raw = 0;
            const double log_normal =
                detail::choose_normally(row.subspan(j, 1), {&log_deviation, 1}, batch.is_greedy, batch.random[i], {&raw, 1});
            const double size = std::abs(raw), log_slope = 2 * (std::numbers::ln2 - size - std::log1p(std::exp(-2 * size)));
            const double unit = is_uniform ? 2 * batch.random[i].uniform() - 1 : std::tanh(raw), radius = (double{high[j]} - low[j]) / 2;
            batch.actions[i * width + j] = static_cast<float>(low[j] + (unit + 1) * radius);
            log_density += (is_uniform ? -std::numbers::ln2 : log_normal - log_slope) - std::log(radius);
        }
        batch.log_probabilities[i] = static_cast<float>(log_density);
    }
}

void action_sampler::choose(std::span<const float> outputs, const action_batch& batch) const {
    const std::size_t width = batch.spaces.output_size();
    detail::check_outputs(outputs, width, log_std.size() == batch.spaces.action_low.size(), epsilon, batch);
    for (std::size_t i = 0; i < batch.size(); ++i) {
        const std::span<const float> row = detail::row_of(outputs, i, width);
        detail::choice chosen;
        if (batch.spaces.is_discrete()) {
            chosen = detail::choose_discretely(*this, row, batch.is_greedy, batch.random[i]);
            batch.actions[i] = static_cast<float>(chosen.action);
        } else {
            const std::span<float> action = detail::row_of(batch.actions, i, width);
            chosen.log_probability = detail::choose_normally(row, log_std, batch.is_greedy, batch.random[i], action);
        }
        batch.log_probabilities[i] = static_cast<float>(chosen.log_probability);
    }
}

std::vector<float> mlp_policy::forward(std::span<const float> inputs) const {
    std::size_t expected = 0;
    for (std::size_t layer = 1; layer < sizes.size(); ++layer) expected += (std::size_t{sizes[layer - 1]} + 1) * sizes[layer];
    detail::require(sizes.size() >= 2 && std::count(sizes.begin(), sizes.end(), 0U) == 0 && parameters.size() == expected,
                    "mlp_policy: the number of parameters does not match the sizes of the layers");
    detail::require(inputs.size() % sizes[0] == 0, "mlp_policy: the inputs are not whole rows");

    const std::size_t rows = inputs.size() / sizes[0];
    const float* weights = parameters.data();
    std::vector<float> previous;
    for (std::size_t layer = 1; layer < sizes.size(); ++layer) {
        std::vector<float> outputs(rows * sizes[layer]);
        for (std::size_t i = 0; i < rows; ++i)
            detail::dense(detail::row_of(inputs, i, sizes[layer - 1]), weights, detail::row_of(outputs, i, sizes[layer]));
        if (layer + 1 < sizes.size()) detail::activate(activation, outputs);
        weights += (std::size_t{sizes[layer - 1]} + 1) * sizes[layer];
        previous = std::move(outputs);
        inputs = previous;
    }
    return previous;
}

void mlp_policy::act(const action_batch& batch) const {
    detail::require(!sizes.empty() && sizes[0] == batch.spaces.observation_size,
                    "the policy does not fit the environment's observations; create it with the environment's spaces");
    sampler.choose(forward(batch.observations), batch);
}

}  // namespace covey::rl
