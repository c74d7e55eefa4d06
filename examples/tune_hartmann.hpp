// The six-dimensional Hartmann function on the unit cube. Its minimum is -3.32237, and it has a local minimum of -3.20316.
#pragma once

#include <array>
#include <cmath>
#include <cstddef>

inline double hartmann(const std::array<double, 6>& x) {
    constexpr double depth[4]{1, 1.2, 3, 3.2};
    constexpr double steepness[4][6]{
        {10, 3, 17, 3.5, 1.7, 8}, {0.05, 10, 17, 0.1, 8, 14}, {3, 3.5, 1.7, 10, 17, 8}, {17, 8, 0.05, 10, 0.1, 14}};
    constexpr double centre[4][6]{{0.1312, 0.1696, 0.5569, 0.0124, 0.8283, 0.5886},
                                  {0.2329, 0.4135, 0.8307, 0.3736, 0.1004, 0.9991},
                                  {0.2348, 0.1451, 0.3522, 0.2883, 0.3047, 0.6650},
                                  {0.4047, 0.8828, 0.8732, 0.5743, 0.1091, 0.0381}};
    double sum = 0;
    for (std::size_t i = 0; i < 4; ++i) {
        double distance = 0;
        for (std::size_t j = 0; j < x.size(); ++j) distance += steepness[i][j] * (x[j] - centre[i][j]) * (x[j] - centre[i][j]);
        sum -= depth[i] * std::exp(-distance);
    }
    return sum;
}
