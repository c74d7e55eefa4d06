// algorithm: what the learners share, which is a model, Adam and their saved state.
#pragma once

#include <covey/rl/detail/learner_state.hpp>
#include <covey/rl/detail/libtorch/model.hpp>
#include <covey/rl/libtorch/learner.hpp>

#include <cmath>
#include <string>

namespace covey::rl::detail {

/// The loss of an actor-critic method. Its policy term is the sum of the log-probabilities times constant weights.
struct actor_critic_loss {
    const model::outputs& predicted;
    at::Tensor log_probabilities;
    at::Tensor weights;
    double policy_loss = 0;  ///< for the statistics
    at::Tensor targets;
    double value_weight = 0;
    double entropy_weight = 0;
    double bounds_weight = 0;
};

/// Adam's state for a flat tensor.
struct adam_moments {
    explicit adam_moments(const at::Tensor& parameters);

    at::Tensor first, second;
};

class algorithm {
public:
    /// What the network computes.
    enum class head : std::uint8_t { action_values, actor_critic, squashed_actor };

    template <class Options>
    algorithm(const char* name, const spaces& shapes, head kind, const Options& options, const network_factory& factory)
        : m_name(name),
          m_spaces(shapes),
          m_optimizer(options.optimizer),
          m_discount(options.discount),
          m_is_squashed(kind == head::squashed_actor),
          m_model(m_is_squashed ? plain_outputs(shapes.observation_size, 2 * shapes.action_size()) : shapes, kind == head::actor_critic,
                  options.mlp, factory, options.seed),
          m_moments(m_model.parameters()),
          m_inputs{options.inputs} {
        check_options();
    }
    virtual ~algorithm() = default;

    update_statistics update(const rollout& batch);
    network_policy policy() const;
    std::uint64_t steps() const noexcept { return m_steps; }
    learner_state save() const;
    void restore(const learner_state& state);

protected:
    /// Returns spaces for which a model has just these inputs and outputs.
    static spaces plain_outputs(std::size_t inputs, std::size_t outputs) {
        return {.observation_size = static_cast<std::uint32_t>(inputs), .discrete_actions = static_cast<std::uint32_t>(outputs)};
    }

    const spaces& shapes() const noexcept { return m_spaces; }
    const model& network() const noexcept { return m_model; }
    std::uint64_t gradient_steps() const noexcept { return m_gradient_steps; }
    /// Return normalized copies. @{
    rollout normalized(rollout batch) const;
    transitions normalized(transitions batch) const;
    /// @}
    /// Runs a model. With an action mask, the outputs of forbidden actions are very low.
    model::outputs predict(const model& with, const at::Tensor& observations) const;
    /// Applies the gradient of a loss to other parameters, as part of the step that the next `minimize` completes.
    void descend(const at::Tensor& loss, const at::Tensor& parameters, const at::Tensor& gradient, const adam_moments& moments) const;
    /// Takes a gradient step. The losses are for the statistics.
    void minimize(const at::Tensor& loss, double policy_loss, double value_loss);
    void minimize(const actor_critic_loss& terms);

private:
    /// The batch is valid and not normalized, and `steps` does not include it yet.
    virtual void learn(const rollout& batch) = 0;
    virtual action_sampler sampler() const { return {}; }
    virtual void save_more(learner_state& /*state*/) const {}
    /// Changes nothing if it throws.
    virtual void restore_more(const learner_state& /*state*/) {}
    void check_options() const;
    void check_masks(const rollout& batch) const;

    std::string m_name;
    spaces m_spaces;
    optimizer_options m_optimizer;
    double m_discount;
    bool m_is_squashed;
    model m_model;
    adam_moments m_moments;
    normalizer m_inputs;
    std::uint64_t m_steps = 0;
    std::uint64_t m_gradient_steps = 0;
    update_statistics m_sums;
};

/// Returns the number of gradient steps that a learner with a replay buffer takes for that many transitions.
template <class Options>
std::uint64_t steps_due(const Options& options, std::uint64_t seen) noexcept {
    return (seen - std::min(seen, options.warmup_steps)) / options.train_interval;
}

inline bool is_positive(double value) noexcept { return value > 0 && std::isfinite(value); }
inline bool is_weight(double value) noexcept { return value >= 0 && std::isfinite(value); }

}  // namespace covey::rl::detail
