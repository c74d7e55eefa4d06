// vector_environment: several environments that step together. No I/O.
#pragma once

#include <covey/rl/detail/erased.hpp>
#include <covey/rl/options.hpp>
#include <covey/rl/rollout.hpp>
#include <covey/task/stop.hpp>

namespace covey::rl::detail {

/// How far an environment has come.
struct progress {
    std::uint64_t episode = 0;
    std::uint64_t length = 0;
};

class vector_environment {
public:
    /// Constructs the environments with the numbers from `first` on. Call `seek` before `sample`.
    vector_environment(const environment_factory& make, std::uint64_t seed, std::uint32_t first, std::size_t count);

    const rl::spaces& spaces() const noexcept { return m_spaces; }
    std::vector<progress> progresses() const;

    /// Replays each position. If an episode ends early, because its environment is not deterministic, the next one begins.
    void seek(std::span<const position> positions);
    rollout sample(any_policy& chooser, std::uint32_t steps, const stop_token& stop);
    /// Returns the returns of `count` episodes with the numbers from `first` on.
    std::vector<double> evaluate(any_policy& chooser, const evaluation_options& options, std::uint32_t first, std::uint32_t count,
                                 const stop_token& stop);

private:
    struct slot {
        std::unique_ptr<any_environment> simulator;
        progress at;
        std::uint64_t episode_seed = 0;
        double total_reward = 0;
    };

    std::span<float> observation(std::size_t index);
    void reset(std::size_t index, std::uint64_t episode, std::uint64_t episode_seed);
    void begin_episode(std::size_t index, std::uint64_t episode);
    /// Chooses the actions of the first `count` slots.
    void choose(any_policy& chooser, std::size_t count, bool is_greedy);
    step_result step(std::size_t index, std::span<const float> action);
    void record_step(std::size_t index, std::uint32_t time, rollout& batch, std::vector<float>& final_observations);

    rl::spaces m_spaces;
    std::uint64_t m_seed;
    std::uint32_t m_first;
    std::vector<slot> m_slots;
    std::vector<float> m_observations;
    std::vector<float> m_actions;
    std::vector<float> m_log_probabilities;
    std::vector<float> m_clipped;
    std::vector<random_source> m_random;
};

}  // namespace covey::rl::detail
