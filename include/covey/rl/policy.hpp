// The policy concept.
#pragma once

#include <covey/core/random.hpp>
#include <covey/rl/environment.hpp>

#include <concepts>

namespace covey::rl {

/// One observation of each of several environments, and the room for their actions. Rows are contiguous.
struct action_batch {
    const rl::spaces& spaces;             ///< those of the environments
    std::span<const float> observations;  ///< `spaces.observation_size` values for each row
    std::span<random_source> random;      ///< one for each row; a reproducible policy uses no other randomness
    bool is_greedy;                       ///< asks for the best action instead of exploration
    std::span<float> actions;             ///< output: `spaces.action_size()` values for each row
    std::span<float> log_probabilities;   ///< output: that of each action, which starts as 0

    /// Returns the number of rows.
    std::size_t size() const noexcept { return random.size(); }
};

/// Chooses actions with `act(const action_batch&)`. Runners also need it to be serializable. Each runner has its own copy, so `act` need
/// not be thread-safe.
template <class P>
concept policy = std::move_constructible<P> && requires(P& chooser, const action_batch& batch) { chooser.act(batch); };

}  // namespace covey::rl
