// replay_buffer: the latest transitions, for off-policy learning.
#pragma once

#include <covey/core/random.hpp>
#include <covey/rl/rollout.hpp>

namespace covey::rl {

/// Independent transitions. Each vector has one row or value for each of them.
struct transitions {
    std::vector<float> observations{};       ///< before the action
    std::vector<float> actions{};            ///< as in a rollout
    std::vector<float> rewards{};            ///< as in a rollout
    std::vector<float> next_observations{};  ///< after the action, also at the end of an episode
    std::vector<float> continues{};          ///< 0 after termination and otherwise 1, also after truncation

    /// Returns the number of transitions.
    std::size_t size() const noexcept { return rewards.size(); }
    /// Compares all fields.
    friend bool operator==(const transitions&, const transitions&) = default;
};

/// Keeps the latest transitions up to a capacity, and allocates memory as it fills. Not thread-safe.
class replay_buffer {
public:
    /// Throws errc::bad_argument for invalid spaces or a capacity of 0.
    replay_buffer(spaces shapes, std::size_t capacity);

    /// Adds the transitions in order, replacing the oldest. Throws errc::bad_argument, and adds nothing, if they do not fit the spaces.
    void add(const rollout& batch);
    /// The same for independent transitions, such as the `contents` of another buffer.
    void add(const transitions& batch);
    /// Draws uniformly with replacement. Throws errc::bad_argument if the buffer is empty.
    transitions sample(std::size_t count, random_source& random) const;
    /// Returns all transitions, oldest first.
    transitions contents() const;
    /// Returns the number of transitions held.
    std::size_t size() const noexcept { return m_ring.size(); }

private:
    void copy_row(const transitions& from, std::size_t row, transitions& to, std::size_t target) const;
    void resize(transitions& batch, std::size_t count) const;

    spaces m_spaces;
    std::size_t m_capacity;
    transitions m_ring;
    std::size_t m_oldest = 0;
};

}  // namespace covey::rl
