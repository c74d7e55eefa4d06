// Running statistics that standardize observations and scale rewards.
#pragma once

#include <covey/rl/rollout.hpp>

#include <map>

namespace covey::rl {

/// The mean and variance of each column of all rows so far. Serializable.
struct running_moments {
    double count = 0;               ///< of the rows
    std::vector<double> means{};    ///< empty before the first row
    std::vector<double> squares{};  ///< the sums of the squared differences from the means

    /// Includes a row. Throws errc::bad_argument if it has another size than the earlier ones.
    void add(std::span<const float> row);
    /// Returns 1 divided by the standard deviation of a column, which is at most 10,000, and 1 before the second row.
    double scale(std::size_t column) const;
    /// Compares all fields.
    friend bool operator==(const running_moments&, const running_moments&) = default;
};

/// Computes `clamp((observation - mean) * scale, -limit, limit)`. Serializable.
struct observation_scaler {
    std::vector<float> mean{};   ///< of each value of an observation; empty to leave them unchanged
    std::vector<float> scale{};  ///< of each value
    float limit = 10;            ///< of the results

    /// Returns the results for contiguous rows. Throws errc::bad_argument if the sizes do not match.
    std::vector<float> operator()(std::span<const float> rows) const;
};

/// What a learner does to observations and rewards. A rollout always has them as the environment gave them.
struct input_options {
    bool normalize_observations = false;  ///< standardizes each value by its running mean and deviation
    bool normalize_rewards = false;       ///< divides rewards by the running deviation of the discounted return
    double limit = 10;                    ///< clips normalized values to this magnitude; at least 1
    /// The last `discrete_actions` values of each observation are 1 for the actions that are allowed, and 0 for the others.
    bool has_action_mask = false;
};

/// Keeps the statistics of the rollouts of all runners. They do not depend on how the environments are divided among those. Serializable.
struct normalizer {
    input_options options{};                    ///< what to normalize
    running_moments observations{};             ///< without the mask
    running_moments returns{};                  ///< of the discounted sums of each episode's rewards so far
    std::map<std::uint32_t, double> current{};  ///< that sum, by environment

    /// Includes a rollout. Throws errc::bad_argument, and changes nothing, if it does not fit the spaces.
    void add(const rollout& batch, const spaces& shapes, double discount);
    /// Returns the current transformation of observations, which leaves a mask unchanged.
    observation_scaler scaler(const spaces& shapes) const;
    /// Normalizes rewards in place.
    void scale_rewards(std::span<float> rewards) const;
};

}  // namespace covey::rl
