#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/algorithm.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>

#include <ATen/core/grad_mode.h>
#include <ATen/ops/_fused_adam.h>
#include <ATen/ops/mse_loss.h>
#include <ATen/ops/zeros_like.h>

#include <cmath>

namespace covey::rl::detail {

void algorithm::start_optimizer() {
    require(is_positive(m_optimizer.learning_rate), "optimizer.learning_rate must be positive and finite");
    require(m_optimizer.gradient_norm_max > 0, "optimizer.gradient_norm_max must be positive");
    require(is_positive(m_optimizer.epsilon), "optimizer.epsilon must be positive and finite");
    m_first_moments = at::zeros_like(m_model.parameters());
    m_second_moments = at::zeros_like(m_model.parameters());
}

update_statistics algorithm::update(const rollout& batch) {
    batch.validate(m_spaces);
    use_threads(m_optimizer.threads);
    const at::AutoGradMode with_graph(true);
    m_sums = {};
    learn(batch);
    m_steps += batch.size();
    const auto count = static_cast<double>(std::max<std::uint64_t>(m_sums.gradient_steps, 1));
    return {m_sums.gradient_steps, m_sums.policy_loss / count, m_sums.value_loss / count};
}

void algorithm::minimize(const at::Tensor& loss, double policy_loss, double value_loss) {
    const at::Tensor& gradient = m_model.gradient();
    gradient.zero_();
    loss.backward();
    const double norm = std::sqrt(elements(gradient.dot(gradient))[0]);
    require(std::isfinite(norm), "update: the gradient is not finite; lower the learning rate, or scale the rewards and observations");
    const double excess = std::max(1.0, (norm + 1e-6) / m_optimizer.gradient_norm_max);

    double rate = m_optimizer.learning_rate;
    if (m_optimizer.decay_steps != 0)
        rate *= std::max(0.0, 1 - static_cast<double>(m_steps) / static_cast<double>(m_optimizer.decay_steps));
    // One operation divides the gradient by the excess and applies Adam.
    at::_fused_adam_(m_model.parameters(), gradient, m_first_moments, m_second_moments, {},
                     to_scalar(static_cast<double>(++m_gradient_steps)), rate, 0.9, 0.999, 0, m_optimizer.epsilon, false, false,
                     to_scalar(excess));

    ++m_sums.gradient_steps;
    m_sums.policy_loss += policy_loss;
    m_sums.value_loss += value_loss;
}

void algorithm::minimize(const actor_critic_loss& terms) {
    const at::Tensor value_loss = at::mse_loss(terms.predicted.values, terms.targets);
    at::Tensor loss = terms.log_probabilities.mul(terms.weights).sum().add(value_loss, terms.value_weight);
    if (terms.entropy_weight != 0) loss = loss.sub(m_model.entropy(terms.predicted.head), terms.entropy_weight);
    minimize(loss, terms.policy_loss, elements(value_loss)[0]);
}

learner_state algorithm::save() const {
    learner_state state{m_name,
                        m_spaces,
                        m_steps,
                        m_gradient_steps,
                        m_model.parameter_shapes(),
                        m_model.state(),
                        to_vector(m_first_moments),
                        to_vector(m_second_moments)};
    save_more(state);
    return state;
}

void algorithm::restore(const learner_state& state) {
    const std::size_t size = elements(m_model.parameters()).size();
    require(state.algorithm == m_name, "restore: the state is that of another algorithm");
    require(state.spaces == m_spaces, "restore: the state is that of a learner for other spaces");
    require(state.shapes == m_model.parameter_shapes() && m_model.fits_state(state.parameters.size()) &&
                state.first_moments.size() == size && state.second_moments.size() == size,
            "restore: the state is that of another network");
    restore_more(state);
    m_model.set_state(state.parameters);
    std::copy_n(state.first_moments.begin(), size, elements(m_first_moments).begin());
    std::copy_n(state.second_moments.begin(), size, elements(m_second_moments).begin());
    m_steps = state.steps;
    m_gradient_steps = state.gradient_steps;
}

}  // namespace covey::rl::detail
