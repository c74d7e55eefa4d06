#pragma once

#include <covey/rl/detail/libtorch/algorithm.hpp>

namespace covey::rl {

learner::learner(std::unique_ptr<detail::algorithm> method) noexcept : m_algorithm(std::move(method)) {}
learner::learner(learner&& other) noexcept = default;
learner& learner::operator=(learner&& other) noexcept = default;
learner::~learner() = default;

update_statistics learner::update(const rollout& batch) { return m_algorithm->update(batch); }
network_policy learner::policy() const { return m_algorithm->policy(); }
std::uint64_t learner::steps() const noexcept { return m_algorithm->steps(); }
std::vector<std::byte> learner::save() const { return detail::encode_state(m_algorithm->save()); }
void learner::restore(std::span<const std::byte> saved) { m_algorithm->restore(detail::decode_state(saved)); }

}  // namespace covey::rl
