// A multilayer perceptron as a policy, in plain C++.
#pragma once

#include <covey/rl/policy.hpp>

#include <vector>

namespace covey::rl {

/// The function between the layers of a perceptron.
enum class activation : std::uint8_t {
    tanh,  ///< the hyperbolic tangent
    relu,  ///< the maximum with zero
};

/// Turns the outputs of a network into actions. They are logits or action values for discrete actions, and the means of independent
/// normal distributions for continuous ones.
struct action_sampler {
    bool has_action_values = false;  ///< chooses the highest output, or with probability `epsilon` any action
    float epsilon = 0;               ///< from 0 to 1
    std::vector<float> log_std{};    ///< the logarithm of the standard deviation of each continuous component

    /// Fills the batch from `spaces.output_size()` outputs for each row. Throws errc::bad_argument for other sizes and non-finite outputs.
    void choose(std::span<const float> outputs, const action_batch& batch) const;
    /// The same among the discrete actions that the end of each observation allows; see `input_options::has_action_mask`. Also throws
    /// if it allows none.
    void choose_allowed(std::span<const float> outputs, const action_batch& batch) const;
    /// The same from twice as many outputs: the means, and then the logarithms of the deviations. Each draw goes through tanh and is
    /// stretched to the bounds, which must be finite. With probability `epsilon` the action is uniform instead.
    void choose_squashed(std::span<const float> outputs, const action_batch& batch) const;

    static constexpr float log_std_min = -20;  ///< the lowest value that `choose_squashed` uses
    static constexpr float log_std_max = 2;    ///< the highest
};

/// A policy whose result for a row does not depend on the other rows, not even in its rounding.
struct mlp_policy {
    std::vector<std::uint32_t> sizes{};                ///< those of the input, the hidden layers and the output
    rl::activation activation = rl::activation::tanh;  ///< applied to the hidden layers
    std::vector<float> parameters{};                   ///< for each layer a row of weights for each input, then the biases
    action_sampler sampler{};                          ///< interprets the outputs

    /// Returns the outputs for contiguous rows of inputs. Throws errc::bad_argument if the sizes do not match.
    std::vector<float> forward(std::span<const float> inputs) const;
    /// Chooses actions. Throws errc::bad_argument if the policy does not fit the spaces.
    void act(const action_batch& batch) const;
};

}  // namespace covey::rl
