// Hyperparameters of the learners.
#pragma once

#include <covey/rl/mlp_policy.hpp>
#include <covey/rl/normalization.hpp>

#include <cstdint>
#include <limits>
#include <type_traits>

namespace covey::rl {

/// The default network. PPO and IMPALA have one perceptron for the policy and another for the value.
struct mlp_options {
    std::uint32_t hidden_layers = 2;                   ///< at most 64; 0 gives a linear model
    std::uint32_t hidden_size = 64;                    ///< from 1 to 8,192
    rl::activation activation = rl::activation::tanh;  ///< of the hidden layers
};

/// Options of the optimizer, which is Adam.
struct optimizer_options {
    double learning_rate = 3e-4;     ///< positive
    std::uint64_t decay_steps = 0;   ///< the rate falls linearly to 0 over this many transitions; 0 keeps it constant
    double gradient_norm_max = 0.5;  ///< scales longer gradients down; positive, and may be infinite
    double epsilon = 1e-5;           ///< added to the denominator; positive
    /// Sets the intra-op threads of libtorch, for the whole process. 1 is fastest for small networks, and 0 leaves the setting alone.
    std::uint32_t threads = 1;
};

/// Options of `ppo`. The defaults are those of Stable-Baselines3.
struct ppo_options {
    std::uint64_t seed = 0;         ///< determines the initial parameters and the minibatches
    double discount = 0.99;         ///< from 0 to 1
    double lambda = 0.95;           ///< of the advantage estimates; from 0 to 1
    double clip = 0.2;              ///< how far the probability ratio may leave 1; positive
    std::uint32_t epochs = 10;      ///< passes over each rollout
    std::uint32_t batch_size = 64;  ///< transitions in a gradient step
    double value_weight = 0.5;      ///< of the mean squared error of values
    double entropy_weight = 0;      ///< of the entropy bonus
    optimizer_options optimizer{};  ///< see there
    mlp_options mlp{};              ///< unused if a network is supplied
    input_options inputs{};         ///< see there
};

/// Options of `impala`, which takes one gradient step for each rollout.
struct impala_options {
    std::uint64_t seed = 0;         ///< determines the initial parameters
    double discount = 0.99;         ///< from 0 to 1
    double lambda = 1;              ///< as in vtrace_options
    double rho_max = 1;             ///< as in vtrace_options
    double trace_max = 1;           ///< as in vtrace_options
    double value_weight = 0.5;      ///< of the mean squared error of values
    double entropy_weight = 0.01;   ///< of the entropy bonus
    optimizer_options optimizer{};  ///< see there
    mlp_options mlp{};              ///< unused if a network is supplied
    input_options inputs{};         ///< see there
    /// Of the mean squared distance by which the means of continuous actions exceed their bounds. Out there all draws are clipped
    /// alike, so nothing else would bring a mean back.
    double bounds_weight = 0.1;
};

/// Options of `dqn`.
struct dqn_options {
    std::uint64_t seed = 0;                    ///< determines the initial parameters and the minibatches
    double discount = 0.99;                    ///< from 0 to 1
    std::uint32_t replay_capacity = 100'000;   ///< transitions kept
    std::uint32_t batch_size = 64;             ///< transitions in a gradient step
    std::uint64_t warmup_steps = 1000;         ///< transitions before the first gradient step
    std::uint32_t train_interval = 4;          ///< transitions for each gradient step
    std::uint32_t target_interval = 250;       ///< gradient steps between copies to the target network
    double epsilon_final = 0.05;               ///< the probability of a random action in the end
    std::uint64_t exploration_steps = 10'000;  ///< transitions over which that probability falls from 1
    double huber_delta = 1;                    ///< the loss is quadratic up to this error, and linear beyond it
    bool is_double = true;                     ///< the current network chooses the next action, and the target network values it
    optimizer_options optimizer{};             ///< see there
    mlp_options mlp{};                         ///< unused if a network is supplied
    input_options inputs{};                    ///< see there
};

/// Options of `sac`.
struct sac_options {
    std::uint64_t seed = 0;                     ///< determines the initial parameters, the minibatches and their noise
    double discount = 0.99;                     ///< from 0 to 1
    std::uint32_t replay_capacity = 1'000'000;  ///< transitions kept
    std::uint32_t batch_size = 256;             ///< transitions in a gradient step
    std::uint64_t warmup_steps = 100;           ///< transitions with uniform actions, before the first gradient step
    std::uint32_t train_interval = 1;           ///< transitions for each gradient step
    double target_rate = 0.005;                 ///< the fraction by which the target critics follow in each step
    double temperature = 1;                     ///< the first weight of the entropy; positive
    bool adapts_temperature = true;             ///< steers the entropy of each component, stretched to [-1, 1], towards `target_entropy`
    double target_entropy = -1;                 ///< finite
    optimizer_options optimizer{.gradient_norm_max = std::numeric_limits<double>::infinity(), .epsilon = 1e-8};  ///< for all three parts
    mlp_options mlp{.hidden_size = 256, .activation = activation::relu};  ///< of each critic, and of the actor unless one is supplied
    input_options inputs{};                                               ///< see there
};

}  // namespace covey::rl
