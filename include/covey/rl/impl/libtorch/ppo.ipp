#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/algorithm.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>
#include <covey/rl/returns.hpp>

#include <cmath>
#include <numeric>

namespace covey::rl {

namespace detail {

/// Shifts and scales to a mean of 0 and a sample deviation of 1. A single value stays as it is.
inline void standardize(std::span<float> values) {
    if (values.size() < 2) return;
    const auto count = static_cast<double>(values.size());
    const double mean = std::accumulate(values.begin(), values.end(), 0.0) / count;
    double squares = 0;
    for (const float value : values) squares += (value - mean) * (value - mean);
    const double deviation = std::sqrt(squares / (count - 1)) + 1e-8;
    for (float& value : values) value = static_cast<float>((value - mean) / deviation);
}

class ppo_algorithm final : public algorithm {
public:
    ppo_algorithm(const spaces& given, const ppo_options& options, const network_factory& factory)
        : algorithm("ppo", given, head::actor_critic, options, factory), m_options(options) {}

private:
    void learn(const rollout& raw) override {
        const rollout batch = normalized(raw);
        std::vector<float> targets = network().values(batch.observations);
        const std::vector<float> next_values = successors(batch.endings, targets, network().values(batch.final_observations));
        const std::vector<float> advantages =
            generalized_advantages({batch.rewards, batch.endings, targets, next_values}, m_options.discount, m_options.lambda);
        for (std::size_t i = 0; i < batch.size(); ++i) targets[i] += advantages[i];

        random_source random(hash_combine(mix64(m_options.seed), steps()));
        std::vector<std::size_t> order(batch.size());
        std::iota(order.begin(), order.end(), std::size_t{0});
        for (std::uint32_t epoch = 0; epoch < m_options.epochs; ++epoch) {
            random.shuffle(std::span(order));
            for (std::size_t begin = 0; begin < order.size(); begin += m_options.batch_size) {
                const std::size_t count = std::min<std::size_t>(m_options.batch_size, order.size() - begin);
                step(batch, advantages, targets, std::span(order).subspan(begin, count));
            }
        }
    }

    void step(const rollout& batch, std::span<const float> advantages, std::span<const float> targets, std::span<const std::size_t> rows) {
        const model::outputs predicted = predict(network(), select_rows(batch.observations, shapes().observation_size, rows));
        const at::Tensor current = network().log_probabilities(predicted.head, select_rows(batch.actions, shapes().action_size(), rows));
        const at::Tensor weights = select_rows(advantages, 1, rows);
        const std::span<float> weight = elements(weights);
        standardize(weight);

        // The clipped objective has the gradient of a policy gradient whose weights are ratio times advantage, or 0 where it clips. That
        // form needs a quarter fewer operations, whose overhead dominates for a small network.
        const std::span<const float> log_probability = elements(current);
        const auto count = static_cast<double>(rows.size());
        double loss = 0;
        for (std::size_t i = 0; i < rows.size(); ++i) {
            const double ratio = std::exp(double{log_probability[i]} - batch.log_probabilities[rows[i]]);
            const double unclipped = ratio * weight[i];
            const double clipped = std::clamp(ratio, 1 - m_options.clip, 1 + m_options.clip) * weight[i];
            loss -= std::min(unclipped, clipped) / count;
            weight[i] = clipped < unclipped ? 0 : static_cast<float>(-unclipped / count);
        }
        minimize({predicted, current, weights, loss, select_rows(targets, 1, rows), m_options.value_weight, m_options.entropy_weight});
    }

    ppo_options m_options;
};

}  // namespace detail

learner ppo(const spaces& shapes, const ppo_options& options, const network_factory& factory) {
    detail::require(detail::is_fraction(options.discount), "ppo: discount must be from 0 to 1");
    detail::require(detail::is_fraction(options.lambda), "ppo: lambda must be from 0 to 1");
    detail::require(detail::is_positive(options.clip), "ppo: clip must be positive and finite");
    detail::require(options.epochs >= 1, "ppo: epochs must be at least 1");
    detail::require(options.batch_size >= 1, "ppo: batch_size must be at least 1");
    detail::require(detail::is_weight(options.value_weight), "ppo: value_weight must be finite and not negative");
    detail::require(detail::is_weight(options.entropy_weight), "ppo: entropy_weight must be finite and not negative");
    detail::use_threads(options.optimizer.threads);
    return learner(std::make_unique<detail::ppo_algorithm>(shapes, options, factory));
}

}  // namespace covey::rl
