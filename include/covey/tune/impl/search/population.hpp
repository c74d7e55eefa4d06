// The decisions of population-based training (Jaderberg et al., 2017).
#pragma once

#include <covey/tune/detail/space.hpp>

#include <algorithm>
#include <cmath>
#include <tuple>

namespace covey::tune::detail {

struct standing {
    std::size_t trial = 0;
    double loss = 0;  ///< NaN is worst
};

struct exploitation {
    std::size_t trial = 0;
    std::size_t donor = 0;
};

/// Pairs each of the worst trials with one of the best. No donor is also a recipient, and a donor is strictly better.
inline std::vector<exploitation> choose_donors(std::vector<standing> population, double fraction, random_source& random) {
    const auto rank = [](const standing& of) { return std::pair(std::isnan(of.loss), std::isnan(of.loss) ? 0 : of.loss); };
    std::sort(population.begin(), population.end(),
              [&rank](const standing& a, const standing& b) { return std::pair(rank(a), a.trial) < std::pair(rank(b), b.trial); });
    const std::size_t size = population.size();
    const std::size_t count = std::min(size / 2, static_cast<std::size_t>(std::ceil(fraction * static_cast<double>(size))));
    std::vector<exploitation> pairs;
    for (std::size_t i = size - count; i < size; ++i) {
        const standing& donor = population[random.below(count)];
        if (rank(donor) < rank(population[i])) pairs.push_back({population[i].trial, donor.trial});
    }
    return pairs;
}

/// Returns a value near the parameter's, or a new one.
inline double perturb(const parameter& inherited, const pbt_options& how, random_source& random) {
    const distribution& range = inherited.range;
    if (is_discrete(range) && !how.perturb_discrete) return inherited.value;
    if (random.chance(how.resample)) return from_unit(range, random.uniform());
    const double sign = random.chance(0.5) ? 1 : -1;
    const double distance = (how.factor - 1) / 2 * (range.high - range.low);
    double value = inherited.value + sign * (is_discrete(range) ? std::max(1.0, std::round(distance)) : distance);
    if (range.kind == distribution::type::log_uniform) value = inherited.value * std::pow(how.factor, sign);
    if (range.kind == distribution::type::log_integer)
        value = inherited.value + sign * std::max(1.0, std::round(std::abs(inherited.value * (std::pow(how.factor, sign) - 1))));
    if (range.step != 0) return from_unit(range, to_unit(range, inherited.value + sign * std::max(range.step, distance)));
    return std::clamp(value, range.low, range.high);
}

}  // namespace covey::tune::detail
