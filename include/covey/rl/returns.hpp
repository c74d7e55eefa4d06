// Returns, generalized advantages and V-trace.
#pragma once

#include <covey/rl/rollout.hpp>

namespace covey::rl {

/// Transitions with value estimates. All spans have the same size. Sums stop at every ending and at the last transition.
struct trajectory {
    std::span<const float> rewards;      ///< as in a rollout
    std::span<const ending> endings;     ///< as in a rollout
    std::span<const float> values;       ///< that of the observation before each transition
    std::span<const float> next_values;  ///< that of the observation after it, which counts as 0 after termination; see `successors`
};

/// Returns the discounted sum of rewards from each transition on, bootstrapped at every ending except termination. Throws
/// errc::bad_argument for different sizes or a discount outside [0, 1].
std::vector<float> discounted_returns(const trajectory& path, double discount);

/// Returns generalized advantage estimates (Schulman et al. 2016). Adding the values gives lambda-returns. Throws as `discounted_returns`.
std::vector<float> generalized_advantages(const trajectory& path, double discount, double lambda);

/// Options of `vtrace`.
struct vtrace_options {
    double discount = 0.99;  ///< from 0 to 1
    double lambda = 1;       ///< from 0 to 1; shortens the traces
    double rho_max = 1;      ///< clips the importance ratios of temporal differences and advantages
    double trace_max = 1;    ///< clips those of the traces
};

/// The result of `vtrace`, with an entry for each transition.
struct vtrace_result {
    std::vector<float> targets;     ///< for the value function
    std::vector<float> advantages;  ///< for the policy gradient, weighted by the clipped ratios
};

/// Corrects for actions of an older policy (Espeholt et al. 2018). A ratio is the probability of an action under the current policy,
/// divided by that under the policy that chose it. Throws errc::bad_argument for different sizes or invalid options.
vtrace_result vtrace(const trajectory& path, std::span<const float> ratios, const vtrace_options& options = {});

}  // namespace covey::rl
