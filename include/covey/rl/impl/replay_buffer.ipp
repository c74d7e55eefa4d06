#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/replay_buffer.hpp>

#include <algorithm>
#include <utility>

namespace covey::rl {

replay_buffer::replay_buffer(spaces shapes, std::size_t capacity) : m_spaces(std::move(shapes)), m_capacity(capacity) {
    m_spaces.validate();
    detail::require(capacity != 0, "replay_buffer: the capacity must be at least 1");
}

void replay_buffer::add(const rollout& batch) {
    batch.validate(m_spaces);
    transitions added{batch.observations, batch.actions, batch.rewards,
                      successors(batch.endings, batch.observations, batch.final_observations)};
    added.continues.reserve(batch.size());
    for (const ending end : batch.endings) added.continues.push_back(end == ending::terminated ? 0.0F : 1.0F);
    add(added);
}

void replay_buffer::add(const transitions& batch) {
    detail::require(batch.observations.size() == batch.size() * m_spaces.observation_size &&
                        batch.next_observations.size() == batch.observations.size() &&
                        batch.actions.size() == batch.size() * m_spaces.action_size() && batch.continues.size() == batch.size(),
                    "replay_buffer: the transitions do not fit its spaces");
    for (std::size_t i = 0; i < batch.size(); ++i)
        detail::require(m_spaces.accepts(detail::row_of(batch.actions, i, m_spaces.action_size())), "replay_buffer: an action is invalid");
    std::size_t filled = size();
    resize(m_ring, std::min(m_capacity, filled + batch.size()));
    for (std::size_t i = 0; i < batch.size(); ++i)
        copy_row(batch, i, m_ring, filled < m_capacity ? filled++ : std::exchange(m_oldest, (m_oldest + 1) % m_capacity));
}

transitions replay_buffer::sample(std::size_t count, random_source& random) const {
    detail::require(size() != 0, "replay_buffer: it is empty; add a rollout before sampling");
    transitions drawn;
    resize(drawn, count);
    // Counting from the oldest makes the result independent of where the ring wraps.
    for (std::size_t i = 0; i < count; ++i) copy_row(m_ring, (m_oldest + random.below(size())) % size(), drawn, i);
    return drawn;
}

transitions replay_buffer::contents() const {
    transitions all;
    resize(all, size());
    for (std::size_t i = 0; i < size(); ++i) copy_row(m_ring, (m_oldest + i) % size(), all, i);
    return all;
}

void replay_buffer::copy_row(const transitions& from, std::size_t row, transitions& to, std::size_t target) const {
    const auto copy = [&](std::vector<float> transitions::* field, std::size_t width) {
        std::copy_n(&(from.*field)[row * width], width, &(to.*field)[target * width]);
    };
    copy(&transitions::observations, m_spaces.observation_size);
    copy(&transitions::next_observations, m_spaces.observation_size);
    copy(&transitions::actions, m_spaces.action_size());
    to.rewards[target] = from.rewards[row];
    to.continues[target] = from.continues[row];
}

void replay_buffer::resize(transitions& batch, std::size_t count) const {
    batch.observations.resize(count * m_spaces.observation_size);
    batch.next_observations.resize(count * m_spaces.observation_size);
    batch.actions.resize(count * m_spaces.action_size());
    batch.continues.resize(count);
    batch.rewards.resize(count);  // last, because it is the size even if an allocation fails
}

}  // namespace covey::rl
