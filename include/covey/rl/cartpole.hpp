// The cart-pole task of Barto, Sutton and Anderson.
#pragma once

#include <covey/rl/environment.hpp>

#include <array>

namespace covey::rl {

/// Balances a pole on a cart, as CartPole-v1 of Gymnasium does. Each step gives a reward of 1, and an episode is truncated after 500.
class cartpole {
public:
    /// The position and velocity of the cart, then the angle and angular velocity of the pole.
    using state = std::array<double, 4>;

    /// Returns four observed values and two actions: 0 pushes left and 1 pushes right.
    static rl::spaces spaces() { return {.observation_size = 4, .discrete_actions = 2}; }
    /// Starts an episode with each value uniform within 0.05 of zero.
    void reset(std::uint64_t seed, std::span<float> observation);
    /// Starts an episode in that state.
    void reset_to(const state& start, std::span<float> observation);
    /// Advances by 20 ms. Throws errc::bad_argument for an action other than 0 and 1.
    step_result step(int action, std::span<float> observation);

private:
    void observe(std::span<float> observation) const;

    state m_state{};
    int m_steps = 0;
};

}  // namespace covey::rl
