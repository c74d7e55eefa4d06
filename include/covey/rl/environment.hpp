// The environment concept, with the semantics of Gymnasium.
#pragma once

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

/// Reinforcement learning.
namespace covey::rl {

/// The shapes of observations and actions. Set either `discrete_actions` or both bounds.
struct spaces {
    std::uint32_t observation_size = 0;  ///< the number of floats in an observation
    std::uint32_t discrete_actions = 0;  ///< actions are integers below this; 0 for continuous actions
    std::vector<float> action_low{};     ///< the minimum of each component of a continuous action; may be infinite
    std::vector<float> action_high{};    ///< the maximum of each component

    /// Returns true if actions are integers.
    bool is_discrete() const noexcept { return discrete_actions != 0; }
    /// Returns the number of floats that store one action. A discrete action takes one.
    std::size_t action_size() const noexcept { return is_discrete() ? 1 : action_low.size(); }
    /// Returns the number of outputs that a policy needs: one for each discrete action or continuous component.
    std::size_t output_size() const noexcept { return is_discrete() ? discrete_actions : action_low.size(); }
    /// Returns true for an integer below `discrete_actions`, or for finite components, which may exceed their bounds.
    bool accepts(std::span<const float> action) const noexcept;
    /// Throws errc::bad_argument if the fields are empty or inconsistent.
    void validate() const;
    /// Compares all fields.
    friend bool operator==(const spaces&, const spaces&) = default;
};

/// The outcome of one step.
struct step_result {
    double reward = 0;        ///< must be finite
    bool terminated = false;  ///< the episode has reached a terminal state, whose value is 0
    bool truncated = false;   ///< the episode was cut short, as by a time limit, so learners bootstrap from its final observation
};

/// Has `step_result step(int action, std::span<float> observation)`.
template <class E>
concept discrete_environment = requires(E& simulator, int action, std::span<float> observation) {
    { simulator.step(action, observation) } -> std::same_as<step_result>;
};

/// Has `step_result step(std::span<const float> action, std::span<float> observation)`. The action is clipped to its bounds.
template <class E>
concept continuous_environment = requires(E& simulator, std::span<const float> action, std::span<float> observation) {
    { simulator.step(action, observation) } -> std::same_as<step_result>;
};

/// A simulator. `reset(seed, observation)` starts an episode, and `step` advances it; both write the new observation. An episode should
/// depend only on its seed and actions. The type need not be serializable, copyable or thread-safe.
template <class E>
concept environment =
    (discrete_environment<E> || continuous_environment<E>) && requires(E& simulator, std::uint64_t seed, std::span<float> observation) {
        { simulator.spaces() } -> std::convertible_to<spaces>;
        simulator.reset(seed, observation);
    };

}  // namespace covey::rl
