// What both sides of bench_latency measure alike.
#pragma once

#include <covey/task/task.hpp>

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

/// A ping-pong between the first two ranks, or steps of a Jacobi solver in which each rank has `side` rows of a periodic grid.
struct halo_case {
    enum class kind : unsigned char { ping_pong, exchange, solver };
    kind what = kind::ping_pong;
    std::size_t size = 0;  ///< doubles in a message
    int rounds = 0;        ///< a tenth as many come first, and are not timed
};

/// Both sides call this one copy.
void relax(const double* grid, double* next, std::size_t side);

int run_mpi_reductions(reduction_case given);
int run_mpi_halo(halo_case given);
covey::task<double> run_covey_halo(std::size_t ranks, halo_case given);

}  // namespace bench
