// Environments and policies for the tests.
#pragma once

#include <covey/core/error.hpp>
#include <covey/rl.hpp>

#include <catch2/catch.hpp>
#include <cluster/process.hpp>

#include <cstdlib>
#include <string>

namespace covey_test_rl {

namespace rl = covey::rl;
using Catch::Contains;

// [environment]
/// A point moves on a line, and is rewarded for staying near the origin.
class slider {
public:
    explicit slider(int time_limit) : m_time_limit(time_limit) {}

    static rl::spaces spaces() { return {.observation_size = 1, .action_low = {-1}, .action_high = {1}}; }

    void reset(std::uint64_t seed, std::span<float> observation) {
        m_time = 0;
        observation[0] = m_x = static_cast<float>(2 * covey::random_source(seed).uniform() - 1);
    }

    rl::step_result step(std::span<const float> action, std::span<float> observation) {
        observation[0] = m_x += action[0];
        return {.reward = 1 - std::abs(m_x), .terminated = std::abs(m_x) > 3, .truncated = ++m_time == m_time_limit};
    }

private:
    int m_time_limit;
    int m_time = 0;
    float m_x = 0;
};
// [/environment]

inline std::string variable(const char* name) {
    const char* const value = std::getenv(name);
    return value != nullptr ? value : "";
}

inline std::string sample_file(const std::string& name) {
    return covey_test::read_file(variable("COVEY_TEST_RL_DIR") + "/samples/" + name);
}

inline std::vector<float> random_values(std::size_t count, covey::random_source& random, double scale = 1) {
    std::vector<float> values(count);
    for (float& value : values) value = static_cast<float>(scale * (2 * random.uniform() - 1));
    return values;
}

/// Returns a valid rollout without meaning, in which every kind of ending is likely.
inline rl::rollout random_rollout(const rl::spaces& shapes, std::size_t size, covey::random_source& random) {
    rl::rollout batch{.steps = static_cast<std::uint32_t>(size),
                      .environments = {0},
                      .observations = random_values(size * shapes.observation_size, random),
                      .actions = random_values(size * shapes.action_size(), random),
                      .log_probabilities = random_values(size, random, 0.5),
                      .rewards = random_values(size, random, 2)};
    std::size_t endings = 0;
    for (std::size_t i = 0; i < size; ++i) {
        if (shapes.is_discrete()) batch.actions[i] = static_cast<float>(random.below(shapes.discrete_actions));
        batch.log_probabilities[i] -= 1;
        const bool ends = i + 1 == size || random.chance(0.25);
        batch.endings.push_back(static_cast<rl::ending>(ends ? 1 + random.below(3) : 0));
        endings += ends ? 1 : 0;
    }
    batch.final_observations = random_values(endings * shapes.observation_size, random);
    return batch;
}

}  // namespace covey_test_rl
