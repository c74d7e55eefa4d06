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

/// Returns a bit for each option that changes what a network means.
inline unsigned switches_of(const input_options& of) noexcept {
    return (of.normalize_observations ? 1U : 0U) | (of.normalize_rewards ? 2U : 0U) | (of.has_action_mask ? 4U : 0U);
}

adam_moments::adam_moments(const at::Tensor& parameters) : first(at::zeros_like(parameters)), second(at::zeros_like(parameters)) {}

void algorithm::check_options() const {
    require(is_positive(m_optimizer.learning_rate), "optimizer.learning_rate must be positive and finite");
    require(m_optimizer.gradient_norm_max > 0, "optimizer.gradient_norm_max must be positive");
    require(is_positive(m_optimizer.epsilon), "optimizer.epsilon must be positive and finite");
    require(m_inputs.options.limit >= 1, "inputs.limit must be at least 1");
    require(!m_inputs.options.has_action_mask || (m_spaces.is_discrete() && m_spaces.discrete_actions <= m_spaces.observation_size),
            "inputs.has_action_mask needs discrete actions, and a value for each at the end of an observation");
}

void algorithm::check_masks(const rollout& batch) const {
    for (std::size_t i = 0; i < batch.size(); ++i) {
        require(mask_of(batch.observations, i, m_spaces)[static_cast<std::size_t>(batch.actions[i])] != 0,
                "update: the rollout has an action that its mask forbids; sample with this learner's policy");
    }
}

network_policy algorithm::policy() const {
    return m_model.policy(sampler(), m_optimizer.threads, {m_inputs.scaler(m_spaces), m_inputs.options.has_action_mask, m_is_squashed});
}

rollout algorithm::normalized(rollout batch) const {
    const observation_scaler scaler = m_inputs.scaler(m_spaces);
    batch.observations = scaler(batch.observations);
    batch.final_observations = scaler(batch.final_observations);
    m_inputs.scale_rewards(batch.rewards);
    return batch;
}

transitions algorithm::normalized(transitions batch) const {
    const observation_scaler scaler = m_inputs.scaler(m_spaces);
    batch.observations = scaler(batch.observations);
    batch.next_observations = scaler(batch.next_observations);
    m_inputs.scale_rewards(batch.rewards);
    return batch;
}

model::outputs algorithm::predict(const model& with, const at::Tensor& observations) const {
    model::outputs predicted = with.forward(observations);
    if (!m_inputs.options.has_action_mask) return predicted;
    const std::int64_t count = m_spaces.discrete_actions;
    const at::Tensor forbidden = observations.narrow(1, -count, count).eq(0);
    // A final observation may allow nothing. An infinity would make the entropy NaN.
    predicted.head = predicted.head.masked_fill(forbidden.logical_and(forbidden.all(1, true).logical_not()), -1e30);
    return predicted;
}

update_statistics algorithm::update(const rollout& batch) {
    batch.validate(m_spaces);
    if (m_inputs.options.has_action_mask) check_masks(batch);
    use_threads(m_optimizer.threads);
    const at::AutoGradMode with_graph(true);
    m_sums = {};
    const normalizer before = m_inputs;
    try {
        if (switches_of(m_inputs.options) != 0) m_inputs.add(batch, m_spaces, m_discount);
        learn(batch);
    } catch (...) {
        m_inputs = before;
        throw;
    }
    m_steps += batch.size();
    const auto count = static_cast<double>(std::max<std::uint64_t>(m_sums.gradient_steps, 1));
    return {m_sums.gradient_steps, m_sums.policy_loss / count, m_sums.value_loss / count};
}

void algorithm::descend(const at::Tensor& loss, const at::Tensor& parameters, const at::Tensor& gradient,
                        const adam_moments& moments) const {
    gradient.zero_();
    loss.backward();
    const double norm = std::sqrt(elements(gradient.dot(gradient))[0]);
    require(std::isfinite(norm), "update: the gradient is not finite; lower the learning rate, or scale the rewards and observations");
    const double excess = std::max(1.0, (norm + 1e-6) / m_optimizer.gradient_norm_max);

    double rate = m_optimizer.learning_rate;
    if (m_optimizer.decay_steps != 0)
        rate *= std::max(0.0, 1 - static_cast<double>(m_steps) / static_cast<double>(m_optimizer.decay_steps));
    // One operation divides the gradient by the excess and applies Adam.
    at::_fused_adam_(parameters, gradient, moments.first, moments.second, {}, to_scalar(static_cast<double>(m_gradient_steps + 1)), rate,
                     0.9, 0.999, 0, m_optimizer.epsilon, false, false, to_scalar(excess));
}

void algorithm::minimize(const at::Tensor& loss, double policy_loss, double value_loss) {
    descend(loss, m_model.parameters(), m_model.gradient(), m_moments);
    ++m_gradient_steps;
    ++m_sums.gradient_steps;
    m_sums.policy_loss += policy_loss;
    m_sums.value_loss += value_loss;
}

void algorithm::minimize(const actor_critic_loss& terms) {
    const at::Tensor value_loss = at::mse_loss(terms.predicted.values, terms.targets);
    at::Tensor loss = terms.log_probabilities.mul(terms.weights).sum().add(value_loss, terms.value_weight);
    if (terms.entropy_weight != 0) loss = loss.sub(m_model.entropy(terms.predicted.head), terms.entropy_weight);
    if (terms.bounds_weight != 0 && !m_spaces.is_discrete()) {
        const at::Tensor& means = terms.predicted.head;
        const std::size_t width = m_spaces.action_size();
        const at::Tensor allowed = means.detach().clamp(to_tensor(m_spaces.action_low, width), to_tensor(m_spaces.action_high, width));
        loss = loss.add(at::mse_loss(means, allowed), terms.bounds_weight);
    }
    minimize(loss, terms.policy_loss, elements(value_loss)[0]);
}

learner_state algorithm::save() const {
    learner_state state{m_name,
                        m_spaces,
                        m_steps,
                        m_gradient_steps,
                        m_model.parameter_shapes(),
                        m_model.state(),
                        to_vector(m_moments.first),
                        to_vector(m_moments.second)};
    if (switches_of(m_inputs.options) != 0) state.inputs = m_inputs;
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
    normalizer inputs = state.inputs.value_or(normalizer());
    require(switches_of(inputs.options) == switches_of(m_inputs.options), "restore: the state is that of a learner with other `inputs`");
    inputs.options = m_inputs.options;
    restore_more(state);
    m_inputs = std::move(inputs);
    m_model.set_state(state.parameters);
    std::copy_n(state.first_moments.begin(), size, elements(m_moments.first).begin());
    std::copy_n(state.second_moments.begin(), size, elements(m_moments.second).begin());
    m_steps = state.steps;
    m_gradient_steps = state.gradient_steps;
}

}  // namespace covey::rl::detail
