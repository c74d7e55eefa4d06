// What both sides of bench_latency measure alike.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdio>
#include <string>

namespace bench {

/// An all_reduce of floats, repeated after a tenth as many that are not timed.
struct reduction_case {
    std::size_t bytes = 0;
    int rounds = 0;
};

class stopwatch {
public:
    double seconds() const { return std::chrono::duration<double>(std::chrono::steady_clock::now() - m_begin).count(); }

private:
    std::chrono::steady_clock::time_point m_begin = std::chrono::steady_clock::now();
};

inline void print_figure(double value) {
    std::printf("%.6g\n", value);
    std::fflush(stdout);
}

int run_mpi_reductions(reduction_case given);

}  // namespace bench
