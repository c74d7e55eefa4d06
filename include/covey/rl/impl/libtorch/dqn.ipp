#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/algorithm.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>
#include <covey/rl/replay_buffer.hpp>

#include <ATen/core/grad_mode.h>
#include <ATen/ops/huber_loss.h>

namespace covey::rl {

namespace detail {

class dqn_algorithm final : public algorithm {
public:
    dqn_algorithm(const spaces& given, const dqn_options& options, const network_factory& factory)
        : algorithm("dqn", given, head::action_values, options, factory),
          m_options(options),
          m_target(given, false, options.mlp, factory, options.seed),
          m_replay(given, options.replay_capacity) {}

private:
    void learn(const rollout& batch) override {
        m_replay.add(batch);
        random_source random(hash_combine(mix64(m_options.seed), steps()));
        for (std::uint64_t done = steps_due(m_options, steps()); done < steps_due(m_options, steps() + batch.size()); ++done) {
            if (gradient_steps() % m_options.target_interval == 0) m_target.set_state(network().state());
            const transitions drawn = normalized(m_replay.sample(m_options.batch_size, random));
            const at::Tensor values = network().forward(to_tensor(drawn.observations, shapes().observation_size)).head;
            const at::Tensor taken = values.gather(1, to_tensor(drawn.actions).to(at::kLong));
            const at::Tensor loss = at::huber_loss(taken, targets(drawn), at::Reduction::Mean, m_options.huber_delta);
            minimize(loss, 0, loss.item<double>());
        }
    }

    at::Tensor targets(const transitions& drawn) const {
        const at::NoGradGuard no_graph;
        const at::Tensor next = to_tensor(drawn.next_observations, shapes().observation_size);
        const at::Tensor values = predict(m_target, next).head;
        const at::Tensor best = (m_options.is_double ? predict(network(), next).head : values).argmax(1, true);
        return to_tensor(drawn.rewards).addcmul_(to_tensor(drawn.continues), values.gather(1, best), m_options.discount);
    }

    action_sampler sampler() const override {
        const bool is_exploring = steps() < m_options.exploration_steps;
        const double progress = is_exploring ? static_cast<double>(steps()) / static_cast<double>(m_options.exploration_steps) : 1;
        return {.has_action_values = true, .epsilon = static_cast<float>(1 - progress * (1 - m_options.epsilon_final))};
    }

    void save_more(learner_state& state) const override {
        state.target_parameters = m_target.state();
        state.replay = m_replay.contents();
    }

    void restore_more(const learner_state& state) override {
        require(state.target_parameters.size() == state.parameters.size(), "restore: the state is that of another network");
        replay_buffer restored(shapes(), m_options.replay_capacity);
        restored.add(state.replay);
        m_replay = std::move(restored);
        m_target.set_state(state.target_parameters);
    }

    dqn_options m_options;
    model m_target;
    replay_buffer m_replay;
};

}  // namespace detail

learner dqn(const spaces& shapes, const dqn_options& options, const network_factory& factory) {
    detail::require(shapes.is_discrete(), "dqn: the actions must be discrete; use ppo, impala or sac");
    detail::require(detail::is_fraction(options.discount), "dqn: discount must be from 0 to 1");
    detail::require(options.replay_capacity >= 1, "dqn: replay_capacity must be at least 1");
    detail::require(options.batch_size >= 1, "dqn: batch_size must be at least 1");
    detail::require(options.train_interval >= 1, "dqn: train_interval must be at least 1");
    detail::require(options.target_interval >= 1, "dqn: target_interval must be at least 1");
    detail::require(detail::is_fraction(options.epsilon_final), "dqn: epsilon_final must be from 0 to 1");
    detail::require(detail::is_positive(options.huber_delta), "dqn: huber_delta must be positive and finite");
    detail::use_threads(options.optimizer.threads);
    return learner(std::make_unique<detail::dqn_algorithm>(shapes, options, factory));
}

}  // namespace covey::rl
