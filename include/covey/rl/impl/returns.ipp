#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/returns.hpp>

#include <algorithm>

namespace covey::rl {

namespace detail {

inline void check_trajectory(const trajectory& path, double discount, double lambda) {
    const std::size_t size = path.rewards.size();
    require(path.endings.size() == size && path.values.size() == size && path.next_values.size() == size,
            "a trajectory needs as many endings, values and next values as rewards");
    require(is_fraction(discount) && is_fraction(lambda), "discount and lambda must be from 0 to 1");
}

inline double one_step_return(const trajectory& path, std::size_t i, double discount) {
    return path.rewards[i] + (path.endings[i] == ending::terminated ? 0 : discount * path.next_values[i]);
}

}  // namespace detail

std::vector<float> discounted_returns(const trajectory& path, double discount) {
    detail::check_trajectory(path, discount, 1);
    std::vector<float> returns(path.rewards.size());
    double sum = 0;
    for (std::size_t i = returns.size(); i-- > 0;) {
        const bool continues = path.endings[i] == ending::none && i + 1 < returns.size();
        sum = continues ? path.rewards[i] + discount * sum : detail::one_step_return(path, i, discount);
        returns[i] = static_cast<float>(sum);
    }
    return returns;
}

std::vector<float> generalized_advantages(const trajectory& path, double discount, double lambda) {
    detail::check_trajectory(path, discount, lambda);
    std::vector<float> advantages(path.rewards.size());
    double sum = 0;
    for (std::size_t i = advantages.size(); i-- > 0;) {
        if (path.endings[i] != ending::none) sum = 0;
        sum = detail::one_step_return(path, i, discount) - path.values[i] + discount * lambda * sum;
        advantages[i] = static_cast<float>(sum);
    }
    return advantages;
}

vtrace_result vtrace(const trajectory& path, std::span<const float> ratios, const vtrace_options& options) {
    detail::check_trajectory(path, options.discount, options.lambda);
    detail::require(ratios.size() == path.rewards.size(), "vtrace: each transition needs a ratio");
    detail::require(options.rho_max > 0 && options.trace_max > 0, "vtrace: rho_max and trace_max must be positive");
    vtrace_result result{std::vector<float>(ratios.size()), std::vector<float>(ratios.size())};
    double correction = 0;  // the target minus the value
    for (std::size_t i = ratios.size(); i-- > 0;) {
        const double later = path.endings[i] == ending::none ? options.discount * options.lambda * correction : 0;
        const double difference = detail::one_step_return(path, i, options.discount) - path.values[i];
        const double rho = std::min<double>(ratios[i], options.rho_max);
        correction = rho * difference + std::min<double>(ratios[i], options.trace_max) * later;
        result.targets[i] = static_cast<float>(path.values[i] + correction);
        result.advantages[i] = static_cast<float>(rho * (difference + later));
    }
    return result;
}

}  // namespace covey::rl
