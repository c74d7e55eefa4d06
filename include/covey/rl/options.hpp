// Options and results of runners.
#pragma once

#include <covey/core/option_text.hpp>

#include <cstdint>
#include <string_view>
#include <type_traits>
#include <vector>

namespace covey::rl {

/// Options of `spawn_runners`.
struct runner_options {
    std::uint32_t instances = 0;               ///< runners, at most one for each environment; 0: one for each worker thread in the job
    std::uint32_t environments = 8;            ///< in all runners together; from 1 to 1,048,576
    std::uint64_t seed = 0;                    ///< determines the seed of every episode and the randomness of every action
    std::uint32_t replay_steps_max = 100'000;  ///< a longer episode is abandoned instead of replayed when its runner is lost
    /// Resources and labels of each runner; see call_options. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
};

/// Options of `runners::sample`.
struct sample_options {
    std::uint32_t steps = 128;  ///< transitions of each environment in a rollout
    /// By how many versions a rollout may be behind the latest. With 0, all runners step during `next()`, and the rollout lists each
    /// environment once, in order. Otherwise runners work while the caller learns, and a rollout consists of the first results to arrive.
    std::uint32_t lag_max = 0;
};

/// Options of `runners::evaluate`.
struct evaluation_options {
    std::uint32_t episodes = 100;       ///< from 1 to 1,048,576
    std::uint64_t seed = 0;             ///< selects the episodes together with the seed of the runners; they differ from those of `sample`
    bool is_greedy = true;              ///< takes the best actions instead of exploring
    std::uint32_t steps_max = 100'000;  ///< truncates longer episodes
};

/// The result of `runners::evaluate`.
struct evaluation {
    double mean_return = 0;         ///< the mean of `returns`
    std::vector<double> returns{};  ///< the undiscounted return of each episode
};

/// What reproduces the state of an environment. Serializable.
struct position {
    std::uint64_t episode = 0;     ///< the number of the current episode, which determines its seed
    std::vector<float> actions{};  ///< those taken in it so far
};

/// Counts of a group of runners.
struct runner_statistics {
    std::uint64_t version = 0;        ///< that of the latest policy
    std::uint64_t steps = 0;          ///< transitions sampled
    std::uint64_t dropped_steps = 0;  ///< those among them that exceeded `lag_max`
    std::uint64_t policy_loads = 0;   ///< how often a runner has changed to another version
    std::uint64_t losses = 0;         ///< requests that were repeated because their runner was lost
};

}  // namespace covey::rl
