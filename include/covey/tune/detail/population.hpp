// The decisions of population-based training (Jaderberg et al., 2017).
#pragma once

#include <covey/tune/detail/space.hpp>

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
std::vector<exploitation> choose_donors(std::vector<standing> population, double fraction, random_source& random);
/// Returns a value near the parameter's, or a new one.
double perturb(const parameter& inherited, const pbt_options& how, random_source& random);

}  // namespace covey::tune::detail
