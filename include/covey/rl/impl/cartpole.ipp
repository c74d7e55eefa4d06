#pragma once

#include <covey/core/random.hpp>
#include <covey/rl/cartpole.hpp>
#include <covey/rl/detail/check.hpp>

#include <cmath>
#include <numbers>

namespace covey::rl {

void cartpole::reset(std::uint64_t seed, std::span<float> observation) {
    random_source random(seed);
    state start{};
    for (double& value : start) value = 0.1 * random.uniform() - 0.05;
    reset_to(start, observation);
}

void cartpole::reset_to(const state& start, std::span<float> observation) {
    m_state = start;
    m_steps = 0;
    observe(observation);
}

step_result cartpole::step(int action, std::span<float> observation) {
    constexpr double gravity = 9.8;
    constexpr double pole_mass = 0.1;
    constexpr double mass = 1.0 + pole_mass;
    constexpr double half_length = 0.5;
    constexpr double moment = pole_mass * half_length;
    constexpr double interval = 0.02;
    constexpr double angle_max = 24 * std::numbers::pi / 360;
    detail::require(action == 0 || action == 1, "cartpole: the action must be 0 or 1");

    const auto [x, speed, angle, spin] = m_state;
    const double cosine = std::cos(angle);
    const double sine = std::sin(angle);
    const double push = ((action == 1 ? 10.0 : -10.0) + moment * (spin * spin) * sine) / mass;
    const double spin_change = (gravity * sine - cosine * push) / (half_length * (4.0 / 3.0 - pole_mass * (cosine * cosine) / mass));
    const double speed_change = push - moment * spin_change * cosine / mass;
    m_state = {x + interval * speed, speed + interval * speed_change, angle + interval * spin, spin + interval * spin_change};
    observe(observation);
    return {.reward = 1, .terminated = std::abs(m_state[0]) > 2.4 || std::abs(m_state[2]) > angle_max, .truncated = ++m_steps >= 500};
}

void cartpole::observe(std::span<float> observation) const {
    detail::require(observation.size() == m_state.size(), "cartpole: an observation has four values");
    for (std::size_t i = 0; i < m_state.size(); ++i) observation[i] = static_cast<float>(m_state[i]);
}

}  // namespace covey::rl
