// learner: turns rollouts into better policies.
#pragma once

#include <covey/rl/libtorch/network_policy.hpp>
#include <covey/rl/libtorch/options.hpp>
#include <covey/rl/rollout.hpp>

#include <cstddef>
#include <memory>

namespace covey::rl {

namespace detail {
class algorithm;
}

/// What an update did. The losses are means over its gradient steps, and 0 without any.
struct update_statistics {
    std::uint64_t gradient_steps = 0;  ///< in this update
    double policy_loss = 0;            ///< without the entropy bonus, except for SAC; 0 for DQN
    double value_loss = 0;             ///< without its weight
};

/// Owns a network and its optimizer. Equal options and rollouts give equal results. Movable; not thread-safe.
class learner {
public:
    /// For `ppo`, `impala`, `dqn` and `sac`.
    explicit learner(std::unique_ptr<detail::algorithm> method) noexcept;
    /// Leaves `other` fit only for assignment and destruction. @{
    learner(learner&& other) noexcept;
    learner& operator=(learner&& other) noexcept;
    /// @}
    ~learner();

    /// Learns from a rollout, on the calling thread. Throws errc::bad_argument, and changes nothing, if the rollout does not fit the
    /// spaces. Also throws that instead of applying a gradient that is not finite.
    update_statistics update(const rollout& batch);
    /// Returns a copy of the current policy.
    network_policy policy() const;
    /// Returns the number of transitions that it has been given.
    std::uint64_t steps() const noexcept;

    /// Returns the parameters and buffers, the state of the optimizer, the counters, the statistics of normalization, and any
    /// target networks and replay buffer.
    std::vector<std::byte> save() const;
    /// Continues from the result of `save`, with the options of this learner. Throws, and changes nothing: errc::bad_message for damaged
    /// bytes or a newer format, and errc::bad_argument for another algorithm, network, spaces or `inputs`.
    void restore(std::span<const std::byte> saved);

private:
    std::unique_ptr<detail::algorithm> m_algorithm;
};

/// Returns a learner for proximal policy optimization (Schulman et al. 2017). Throws errc::bad_argument, which names an invalid option.
learner ppo(const spaces& shapes, const ppo_options& options = {}, const network_factory& factory = {});
/// Returns an actor-critic learner with V-trace (Espeholt et al. 2018), which suits asynchronous sampling. Throws as `ppo`.
learner impala(const spaces& shapes, const impala_options& options = {}, const network_factory& factory = {});
/// Returns a deep Q-learner (Mnih et al. 2015) with a replay buffer and the Huber loss. Throws as `ppo`, and for continuous actions.
learner dqn(const spaces& shapes, const dqn_options& options = {}, const network_factory& factory = {});
/// Returns a soft actor-critic learner (Haarnoja et al. 2018). Throws as `ppo`, and unless the actions are continuous and bounded.
learner sac(const spaces& shapes, const sac_options& options = {}, const network_factory& factory = {});

}  // namespace covey::rl
