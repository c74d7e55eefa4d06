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
};

class algorithm {
public:
    template <class Options>
    algorithm(const char* name, const spaces& shapes, bool has_critic, const Options& options, const network_factory& factory)
        : m_name(name), m_spaces(shapes), m_optimizer(options.optimizer), m_model(shapes, has_critic, options.mlp, factory, options.seed) {
        start_optimizer();
    }
    virtual ~algorithm() = default;

    update_statistics update(const rollout& batch);
    network_policy policy() const { return m_model.policy(sampler(), m_optimizer.threads); }
    std::uint64_t steps() const noexcept { return m_steps; }
    learner_state save() const;
    void restore(const learner_state& state);

protected:
    const spaces& shapes() const noexcept { return m_spaces; }
    const model& network() const noexcept { return m_model; }
    std::uint64_t gradient_steps() const noexcept { return m_gradient_steps; }
    /// Takes a gradient step. The losses are for the statistics.
    void minimize(const at::Tensor& loss, double policy_loss, double value_loss);
    void minimize(const actor_critic_loss& terms);

private:
    /// The batch is valid, and `steps` does not include it yet.
    virtual void learn(const rollout& batch) = 0;
    virtual action_sampler sampler() const { return {}; }
    virtual void save_more(learner_state& /*state*/) const {}
    /// Changes nothing if it throws.
    virtual void restore_more(const learner_state& /*state*/) {}
    void start_optimizer();

    std::string m_name;
    spaces m_spaces;
    optimizer_options m_optimizer;
    model m_model;
    at::Tensor m_first_moments;
    at::Tensor m_second_moments;
    std::uint64_t m_steps = 0;
    std::uint64_t m_gradient_steps = 0;
    update_statistics m_sums;
};

inline bool is_positive(double value) noexcept { return value > 0 && std::isfinite(value); }
inline bool is_weight(double value) noexcept { return value >= 0 && std::isfinite(value); }

}  // namespace covey::rl::detail
