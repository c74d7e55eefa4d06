// vector_environment: several environments that step together. No I/O.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/erased.hpp>
#include <covey/rl/options.hpp>
#include <covey/rl/rollout.hpp>
#include <covey/task/stop.hpp>

#include <algorithm>
#include <limits>

namespace covey::rl::detail {

/// How far an environment has come.
struct progress {
    std::uint64_t episode = 0;
    std::uint64_t length = 0;
};

class vector_environment {
public:
    /// Constructs the environments with the numbers from `first` on. Call `seek` before `sample`.
    vector_environment(const environment_factory& make, std::uint64_t seed, std::uint32_t first, std::size_t count)
        : m_seed(seed), m_first(first), m_slots(count) {
        for (slot& each : m_slots) each.simulator = make();
        m_spaces = m_slots.front().simulator->spaces();
        for (slot& each : m_slots) require(each.simulator->spaces() == m_spaces, "all environments must have the same spaces");
        m_observations.resize(count * m_spaces.observation_size);
    }

    const rl::spaces& spaces() const noexcept { return m_spaces; }

    std::vector<progress> progresses() const {
        std::vector<progress> all;
        all.reserve(m_slots.size());
        for (const slot& each : m_slots) all.push_back(each.at);
        return all;
    }

    /// Replays each position. If an episode ends early, because its environment is not deterministic, the next one begins.
    void seek(std::span<const position> positions) {
        const std::size_t width = m_spaces.action_size();
        for (std::size_t i = 0; i < positions.size(); ++i) {
            const position& target = positions[i];
            begin_episode(i, target.episode);
            for (std::size_t time = 0; time < target.actions.size() / width; ++time) {
                const step_result result = step(i, row_of(target.actions, time, width));
                if (!result.terminated && !result.truncated) continue;
                begin_episode(i, target.episode + 1);
                break;
            }
        }
    }

    rollout sample(any_policy& chooser, std::uint32_t steps, const stop_token& stop) {
        const std::size_t size = m_slots.size() * steps;
        rollout batch{.steps = steps,
                      .environments = std::vector<std::uint32_t>(m_slots.size()),
                      .observations = std::vector<float>(size * m_spaces.observation_size),
                      .actions = std::vector<float>(size * m_spaces.action_size()),
                      .log_probabilities = std::vector<float>(size),
                      .rewards = std::vector<float>(size),
                      .endings = std::vector<ending>(size)};
        for (std::uint32_t i = 0; i < m_slots.size(); ++i) batch.environments[i] = m_first + i;
        std::vector<std::vector<float>> finals(m_slots.size());
        for (std::uint32_t time = 0; time < steps; ++time) {
            if (stop.stop_requested()) throw stopped{};
            choose(chooser, m_slots.size(), false);
            for (std::size_t i = 0; i < m_slots.size(); ++i) record_step(i, time, batch, finals[i]);
        }
        for (const std::vector<float>& rows : finals)
            batch.final_observations.insert(batch.final_observations.end(), rows.begin(), rows.end());

        // Ordered by environment, episodes do not depend on how the environments are divided among runners.
        std::ranges::stable_sort(batch.episodes, {}, &episode::environment);
        return batch;
    }

    /// Returns the returns of `count` episodes with the numbers from `first` on.
    std::vector<double> evaluate(any_policy& chooser, const evaluation_options& options, std::uint32_t first, std::uint32_t count,
                                 const stop_token& stop) {
        const std::uint64_t seed = hash_combine(hash_combine(mix64(m_seed), fnv1a("evaluation")), options.seed);
        std::vector<double> returns(count);
        std::uint32_t begun = 0;
        std::size_t active = 0;  // the slots before this one are in an episode
        while (begun < count || active != 0) {
            if (stop.stop_requested()) throw stopped{};
            for (; begun < count && active < m_slots.size(); ++begun) reset(active++, begun, hash_combine(seed, first + begun));
            choose(chooser, active, options.is_greedy);
            for (std::size_t i = active; i-- > 0;) {
                const step_result result = step(i, row_of(m_actions, i, m_spaces.action_size()));
                if (!result.terminated && !result.truncated && m_slots[i].at.length < options.steps_max) continue;
                returns[m_slots[i].at.episode] = m_slots[i].total_reward;
                if (i == --active) continue;
                std::swap(m_slots[i], m_slots[active]);
                std::copy_n(observation(active).begin(), m_spaces.observation_size, observation(i).begin());
            }
        }
        return returns;
    }

private:
    struct slot {
        std::unique_ptr<any_environment> simulator;
        progress at;
        std::uint64_t episode_seed = 0;
        double total_reward = 0;
    };

    std::span<float> observation(std::size_t index) { return row_of(m_observations, index, m_spaces.observation_size); }

    void reset(std::size_t index, std::uint64_t episode, std::uint64_t episode_seed) {
        slot& current = m_slots[index];
        current.at = {.episode = episode};
        current.episode_seed = episode_seed;
        current.total_reward = 0;
        const std::span<float> seen = observation(index);
        std::fill(seen.begin(), seen.end(), 0.0F);  // nothing of the previous episode, which a replay would lack
        current.simulator->reset(episode_seed, seen);
        require(all_finite(seen), "an environment's reset() wrote an observation that is not finite");
    }

    void begin_episode(std::size_t index, std::uint64_t episode) {
        reset(index, episode, hash_combine(hash_combine(mix64(m_seed), m_first + index), episode));
    }

    /// Chooses the actions of the first `count` slots.
    void choose(any_policy& chooser, std::size_t count, bool is_greedy) {
        m_random.clear();
        for (std::size_t i = 0; i < count; ++i) m_random.emplace_back(hash_combine(m_slots[i].episode_seed, m_slots[i].at.length));
        m_actions.assign(count * m_spaces.action_size(), 0);
        m_log_probabilities.assign(count, 0);
        const std::span<const float> observations = std::span(m_observations).first(count * m_spaces.observation_size);
        chooser.act({m_spaces, observations, m_random, is_greedy, m_actions, m_log_probabilities});
    }

    step_result step(std::size_t index, std::span<const float> action) {
        require(m_spaces.accepts(action), "the policy chose an action that is not finite, or not one of the discrete actions");
        m_clipped.assign(action.begin(), action.end());
        for (std::size_t i = 0; i < m_spaces.action_low.size(); ++i)
            m_clipped[i] = std::clamp(action[i], m_spaces.action_low[i], m_spaces.action_high[i]);
        slot& current = m_slots[index];
        const step_result result = current.simulator->step(m_clipped, observation(index));
        require(std::abs(result.reward) <= std::numeric_limits<float>::max() && all_finite(observation(index)),
                "an environment's step() gave a reward or an observation that is not finite");
        ++current.at.length;
        current.total_reward += result.reward;
        return result;
    }

    void record_step(std::size_t index, std::uint32_t time, rollout& batch, std::vector<float>& final_observations) {
        const std::size_t row = index * batch.steps + time;
        const std::span<const float> seen = observation(index);
        const std::span<const float> action = row_of(m_actions, index, m_spaces.action_size());
        std::copy(seen.begin(), seen.end(), &batch.observations[row * seen.size()]);
        std::copy(action.begin(), action.end(), &batch.actions[row * action.size()]);
        batch.log_probabilities[row] = m_log_probabilities[index];

        const step_result result = step(index, action);
        batch.rewards[row] = static_cast<float>(result.reward);
        const bool is_over = result.terminated || result.truncated;
        if (!is_over && time + 1 < batch.steps) return;
        batch.endings[row] = result.terminated ? ending::terminated : result.truncated ? ending::truncated : ending::cut;
        final_observations.insert(final_observations.end(), seen.begin(), seen.end());
        if (!is_over) return;
        const slot& current = m_slots[index];
        batch.episodes.push_back({batch.environments[index], current.at.length, current.total_reward});
        begin_episode(index, current.at.episode + 1);
    }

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
