#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/algorithm.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>
#include <covey/rl/returns.hpp>

#include <cmath>

namespace covey::rl {

namespace detail {

class impala_algorithm final : public algorithm {
public:
    impala_algorithm(const spaces& given, const impala_options& options, const network_factory& factory)
        : algorithm("impala", given, head::actor_critic, options, factory), m_options(options) {}

private:
    void learn(const rollout& raw) override {
        const rollout batch = normalized(raw);
        const model::outputs predicted = predict(network(), to_tensor(batch.observations, shapes().observation_size));
        const at::Tensor current = network().log_probabilities(predicted.head, to_tensor(batch.actions, shapes().action_size()));
        std::vector<float> ratios = to_vector(current);
        for (std::size_t i = 0; i < batch.size(); ++i) ratios[i] = std::exp(ratios[i] - batch.log_probabilities[i]);

        const std::vector<float> values = to_vector(predicted.values);
        const std::vector<float> next_values = successors(batch.endings, values, network().values(batch.final_observations));
        const vtrace_result corrected = vtrace({batch.rewards, batch.endings, values, next_values}, ratios,
                                               {m_options.discount, m_options.lambda, m_options.rho_max, m_options.trace_max});
        const at::Tensor weights = to_tensor(corrected.advantages).div_(-static_cast<double>(batch.size()));
        const auto loss = current.detach().mul(weights).sum().item<double>();
        minimize({predicted, current, weights, loss, to_tensor(corrected.targets), m_options.value_weight, m_options.entropy_weight,
                  m_options.bounds_weight});
    }

    impala_options m_options;
};

}  // namespace detail

learner impala(const spaces& shapes, const impala_options& options, const network_factory& factory) {
    detail::require(detail::is_fraction(options.discount), "impala: discount must be from 0 to 1");
    detail::require(detail::is_fraction(options.lambda), "impala: lambda must be from 0 to 1");
    detail::require(options.rho_max > 0, "impala: rho_max must be positive");
    detail::require(options.trace_max > 0, "impala: trace_max must be positive");
    detail::require(detail::is_weight(options.value_weight), "impala: value_weight must be finite and not negative");
    detail::require(detail::is_weight(options.entropy_weight), "impala: entropy_weight must be finite and not negative");
    detail::require(detail::is_weight(options.bounds_weight), "impala: bounds_weight must be finite and not negative");
    detail::use_threads(options.optimizer.threads);
    return learner(std::make_unique<detail::impala_algorithm>(shapes, options, factory));
}

}  // namespace covey::rl
