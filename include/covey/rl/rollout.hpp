// rollout: consecutive transitions of several environments.
#pragma once

#include <covey/rl/environment.hpp>

#include <vector>

namespace covey::rl {

/// Why a transition has no successor in its rollout.
enum class ending : std::uint8_t {
    none,        ///< the next transition continues the episode
    terminated,  ///< the episode has reached a terminal state
    truncated,   ///< the environment has cut the episode short
    cut,         ///< the rollout ends, but the episode goes on
};

/// A finished episode.
struct episode {
    std::uint32_t environment = 0;  ///< the number of its environment
    std::uint64_t length = 0;       ///< its steps, including those in earlier rollouts
    double total_reward = 0;        ///< its undiscounted return

    /// Compares all fields.
    friend bool operator==(const episode&, const episode&) = default;
};

/// Holds `steps` transitions of each listed environment, one environment after the other. An environment is reset between two
/// transitions, so every transition is a real step.
struct rollout {
    std::uint64_t version = 0;                  ///< that of the oldest policy that chose any of the actions
    std::uint32_t steps = 0;                    ///< transitions for each entry of `environments`
    std::vector<std::uint32_t> environments{};  ///< their numbers; one can appear repeatedly in an asynchronous rollout
    std::vector<float> observations{};          ///< a row for each transition, from before its action
    std::vector<float> actions{};               ///< a row for each transition, before clipping
    std::vector<float> log_probabilities{};     ///< that of each action under the policy that chose it
    std::vector<float> rewards{};               ///< one for each transition
    std::vector<ending> endings{};              ///< one for each transition
    std::vector<float> final_observations{};    ///< the row after each transition that has an ending, in order
    std::vector<episode> episodes{};            ///< those that have finished since the previous rollout

    /// Returns the number of transitions.
    std::size_t size() const noexcept { return rewards.size(); }
    /// Throws errc::bad_argument unless there are transitions, all of which fit the spaces and are finite.
    void validate(const spaces& expected) const;
    /// Compares all fields.
    friend bool operator==(const rollout&, const rollout&) = default;
};

/// Returns the row that follows each transition: the next of `rows` or, after an ending, the next of `final_rows`. It applies to
/// observations and to anything computed from them, such as values. Throws errc::bad_argument if the sizes do not match.
std::vector<float> successors(std::span<const ending> endings, std::span<const float> rows, std::span<const float> final_rows);

}  // namespace covey::rl
