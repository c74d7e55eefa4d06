// Messages between ranks, as a solver sends them.
#include "cases.hpp"

#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include <array>
#include <span>
#include <vector>

namespace bench {

[[gnu::noinline]] void relax(const double* grid, double* next, std::size_t side) {
    for (std::size_t i = side; i < (side + 1) * side; ++i) next[i] = (grid[i - side] + grid[i + side] + grid[i - 1] + grid[i + 1]) / 4;
}

/// Returns microseconds for each round at rank 0, and 0 at the others.
covey::task<double> run_covey_halo(std::size_t ranks, halo_case given) {
    const covey::cpu_group group = co_await covey::cpu_group::join("halo", ranks);
    const std::size_t side = given.size, rank = group.rank(), up = (rank + ranks - 1) % ranks, down = (rank + 1) % ranks;
    const bool is_ping_pong = given.what == halo_case::kind::ping_pong;
    std::vector<double> grid(is_ping_pong ? side : (side + 2) * side, static_cast<double>(rank)), next = grid;
    const auto row = [&](std::size_t i) { return std::span(grid).subspan(i * side, side); };
    stopwatch watch;
    for (int i = -given.rounds / 10; i < given.rounds; ++i) {
        if (i == 0) watch = {};
        if (is_ping_pong) {
            if (rank == 0) co_await group.send(grid, 1);
            if (rank < 2) co_await group.receive(grid, 1 - rank);
            if (rank == 1) co_await group.send(grid, 0);
            continue;
        }
        co_await covey::when_all(group.receive(row(0), up, 0), group.receive(row(side + 1), down, 1), group.send(row(side), down, 0),
                                 group.send(row(1), up, 1));
        if (given.what == halo_case::kind::exchange) continue;
        relax(grid.data(), next.data(), side);
        std::array residual{next[side] - grid[side]};
        grid.swap(next);
        co_await group.all_reduce(residual, covey::sum);
    }
    co_return rank == 0 ? watch.seconds() * 1e6 / given.rounds : 0;
}

}  // namespace bench
