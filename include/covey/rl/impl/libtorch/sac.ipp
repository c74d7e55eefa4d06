#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/algorithm.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>
#include <covey/rl/replay_buffer.hpp>

#include <ATen/CPUGeneratorImpl.h>
#include <ATen/core/grad_mode.h>
#include <ATen/ops/cat.h>
#include <ATen/ops/mse_loss.h>
#include <ATen/ops/softplus.h>

#include <array>
#include <numbers>

namespace covey::rl {

namespace detail {

/// Works with actions in [-1, 1]. The two perceptrons of an actor-critic model serve as the two critics.
class sac_algorithm final : public algorithm {
public:
    sac_algorithm(const spaces& given, const sac_options& options, const network_factory& factory)
        : algorithm("sac", given, head::squashed_actor, options, factory),
          m_options(options),
          m_critics(make_critics()),
          m_targets(make_critics()),
          m_critic_moments(m_critics.parameters()),
          m_log_temperature(to_scalar(std::log(options.temperature)).view({1}).detach()),
          m_temperature_moments(m_log_temperature),
          m_replay(given, options.replay_capacity) {}

private:
    struct draw {
        at::Tensor actions, log_densities;
    };

    model make_critics() const {
        return {plain_outputs(shapes().observation_size + shapes().action_size(), 1), true, m_options.mlp, {}, mix64(m_options.seed + 1)};
    }

    void learn(const rollout& batch) override {
        m_replay.add(batch);
        random_source random(hash_combine(mix64(m_options.seed), steps()));
        const at::Generator noise = at::detail::createCPUGenerator(random.next());
        for (std::uint64_t done = steps_due(m_options, steps()); done < steps_due(m_options, steps() + batch.size()); ++done)
            step(normalized(m_replay.sample(m_options.batch_size, random)), noise);
    }

    void step(const transitions& drawn, const at::Generator& noise) {
        const double temperature = std::exp(elements(m_log_temperature)[0]);
        const at::Tensor observations = to_tensor(drawn.observations, shapes().observation_size);
        const at::Tensor wanted = targets(drawn, temperature, noise);
        const model::outputs values = m_critics.forward(at::cat({observations, to_unit(drawn.actions)}, 1));
        const at::Tensor value_loss = at::mse_loss(values.head, wanted).add(at::mse_loss(values.values, wanted)).div(2);
        descend(value_loss, m_critics.parameters(), m_critics.gradient(), m_critic_moments);
        m_targets.parameters().lerp_(m_critics.parameters(), m_options.target_rate);

        const draw chosen = sample(observations, noise);
        const at::Tensor policy_loss = chosen.log_densities.mul(temperature).sub(lower_value(m_critics, observations, chosen)).mean();
        if (m_options.adapts_temperature) adapt_temperature(-chosen.log_densities.detach().mean().item<double>());
        minimize(policy_loss, elements(policy_loss)[0], elements(value_loss)[0]);
    }

    void adapt_temperature(double entropy) const {
        const double surplus = entropy - m_options.target_entropy * static_cast<double>(shapes().action_size());
        const at::Tensor leaf = m_log_temperature.detach().requires_grad_();
        leaf.mutable_grad() = m_log_temperature.clone();
        descend(leaf.mul(surplus).sum(), m_log_temperature, leaf.grad(), m_temperature_moments);
    }

    at::Tensor targets(const transitions& drawn, double temperature, const at::Generator& noise) const {
        const at::NoGradGuard no_graph;
        const at::Tensor next = to_tensor(drawn.next_observations, shapes().observation_size);
        const draw chosen = sample(next, noise);
        const at::Tensor soft_values = lower_value(m_targets, next, chosen).sub_(chosen.log_densities, temperature);
        return to_tensor(drawn.rewards).addcmul_(to_tensor(drawn.continues), soft_values, m_options.discount);
    }

    draw sample(const at::Tensor& observations, const at::Generator& noise) const {
        const std::vector<at::Tensor> halves = network().forward(observations).head.chunk(2, 1);
        const at::Tensor log_std = halves[1].clamp(action_sampler::log_std_min, action_sampler::log_std_max);
        const at::Tensor normal = at::empty(log_std.sizes(), at::kFloat).normal_(0, 1, noise);
        const at::Tensor raw = halves[0].addcmul(normal, log_std.exp());
        // The slope of tanh has the logarithm 2 (log 2 - x - softplus(-2 x)), which stays finite where tanh rounds to 1.
        const at::Tensor fixed = normal.square().mul_(-0.5).sub_(0.5 * std::log(2 * std::numbers::pi) + 2 * std::numbers::ln2);
        return {raw.tanh(), fixed.sub(log_std).add(raw.add(at::softplus(raw.mul(-2))), 2).sum(1, true)};
    }

    static at::Tensor lower_value(const model& critics, const at::Tensor& observations, const draw& chosen) {
        const model::outputs values = critics.forward(at::cat({observations, chosen.actions}, 1));
        return values.head.minimum(values.values);
    }

    at::Tensor to_unit(std::span<const float> actions) const {
        const std::size_t width = shapes().action_size();
        const at::Tensor low = to_tensor(shapes().action_low, width), high = to_tensor(shapes().action_high, width);
        return to_tensor(actions, width).sub_(low).div_(high.sub(low)).mul_(2).sub_(1).clamp_(-1, 1);
    }

    action_sampler sampler() const override { return {.epsilon = steps() < m_options.warmup_steps ? 1.0F : 0.0F}; }

    /// The order is part of the stored format.
    std::array<at::Tensor, 7> stored_tensors() const {
        return {m_critics.parameters(), m_targets.parameters(),      m_critic_moments.first,      m_critic_moments.second,
                m_log_temperature,      m_temperature_moments.first, m_temperature_moments.second};
    }

    void save_more(learner_state& state) const override {
        state.target_parameters = to_vector(at::cat(stored_tensors()));
        state.replay = m_replay.contents();
    }

    void restore_more(const learner_state& state) override {
        std::size_t size = 0;
        for (const at::Tensor& each : stored_tensors()) size += elements(each).size();
        require(state.target_parameters.size() == size, "restore: the state is that of another network");
        replay_buffer restored(shapes(), m_options.replay_capacity);
        restored.add(state.replay);
        m_replay = std::move(restored);
        const float* next = state.target_parameters.data();
        for (const at::Tensor& each : stored_tensors()) {
            std::copy_n(next, each.numel(), elements(each).begin());
            next += each.numel();
        }
        if (!m_options.adapts_temperature) m_log_temperature.fill_(std::log(m_options.temperature));
    }

    sac_options m_options;
    model m_critics, m_targets;
    adam_moments m_critic_moments;
    at::Tensor m_log_temperature;
    adam_moments m_temperature_moments;
    replay_buffer m_replay;
};

}  // namespace detail

learner sac(const spaces& shapes, const sac_options& options, const network_factory& factory) {
    shapes.validate();
    detail::require(!shapes.is_discrete(), "sac: the actions must be continuous; use ppo, impala or dqn");
    for (std::size_t i = 0; i < shapes.action_size(); ++i) {
        detail::require(detail::is_positive(shapes.action_high[i] - shapes.action_low[i]),
                        "sac: each action_low must be finite and below its action_high, which must be finite too");
    }
    detail::require(detail::is_fraction(options.discount), "sac: discount must be from 0 to 1");
    detail::require(options.replay_capacity >= 1, "sac: replay_capacity must be at least 1");
    detail::require(options.batch_size >= 1, "sac: batch_size must be at least 1");
    detail::require(options.train_interval >= 1, "sac: train_interval must be at least 1");
    detail::require(options.target_rate > 0 && options.target_rate <= 1, "sac: target_rate must be above 0 and at most 1");
    detail::require(detail::is_positive(options.temperature), "sac: temperature must be positive and finite");
    detail::require(std::isfinite(options.target_entropy), "sac: target_entropy must be finite");
    detail::use_threads(options.optimizer.threads);
    return learner(std::make_unique<detail::sac_algorithm>(shapes, options, factory));
}

}  // namespace covey::rl
