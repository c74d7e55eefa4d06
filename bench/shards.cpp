// A Jacobi solver that commits 16 MiB on each rank: what a commit every second costs, and how soon it computes again after a kill.
//   bench_shards [--seconds 4] [--repeat 5] [--csv FILE]
#include "support/processes.hpp"
#include "support/report.hpp"

#include <covey/covey.hpp>
#include <covey/place/team.hpp>

#include <array>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <map>
#include <thread>
#include <vector>

namespace bench {

using clock = std::chrono::steady_clock;
using tiles = std::map<std::size_t, std::vector<double>>;
constexpr std::size_t tiles_per_rank = 16, width = 512, tile_cells = (std::size_t{1} << 20) / sizeof(double);

double now() { return std::chrono::duration<double>(clock::now().time_since_epoch()).count(); }

tiles first_tiles(std::size_t rank) {
    tiles mine;
    for (std::size_t i = 0; i < tiles_per_rank; ++i) mine[rank * tiles_per_rank + i].assign(tile_cells, static_cast<double>(i + 1));
    return mine;
}

[[gnu::noinline]] void relax(tiles& mine, std::vector<double>& next) {
    for (auto& [key, cells] : mine) {
        for (std::size_t i = width; i < tile_cells - width; ++i)
            next[i] = (cells[i - width] + cells[i + width] + cells[i - 1] + cells[i + 1]) / 4;
        cells.swap(next);
    }
}

/// Returns the time of a step, in periods of a second that begin with a commit or have none, in turn.
covey::task<std::array<double, 2>> time_steps(covey::team& team, unsigned seconds) {  // NOLINT(*-reference-coroutine-parameters)
    const covey::cpu_group group = co_await team.join();
    tiles mine = first_tiles(team.rank());
    std::vector<double> next(tile_cells, 1), elapsed(1);
    std::array<double, 2> times{}, steps{};
    for (unsigned i = 0; i < 3; ++i) co_await team.commit_shards(mine, i);  // later ones reuse this memory
    co_await team.flush();
    for (unsigned period = 0; period < 2 * seconds; ++period) {
        const double begin = now();
        if (period % 2 == 1) co_await team.commit_shards(mine, period);
        for (elapsed[0] = 0; elapsed[0] < 1; ++steps[period % 2]) {
            relax(mine, next);
            elapsed[0] = now() - begin;
            co_await group.all_reduce(elapsed, covey::maximum);
        }
        co_await team.flush();
        times[period % 2] += now() - begin;
    }
    co_return std::array{times[0] / steps[0], times[1] / steps[1]};
}

std::atomic<bool> has_committed{false};

/// Computes until a rank is lost. Then returns the time at which all ranks have their tiles and their group again.
covey::task<double> compute_until_loss(covey::team& team) {  // NOLINT(*-reference-coroutine-parameters)
    tiles mine;
    const auto owners = co_await team.restore_shards(mine);
    const covey::cpu_group group = co_await team.join();
    if (team.epoch() > 1) {
        require(owners.size() == 3 * tiles_per_rank && mine.size() == owners.size() / 2, "two ranks have all tiles");
        co_return now();
    }
    mine = first_tiles(team.rank());
    std::vector<double> next(tile_cells, 1), residual(1);
    co_await team.commit_shards(mine);
    co_await team.flush();
    for (has_committed = true;;) {
        relax(mine, next);
        co_await group.all_reduce(residual, covey::sum);
    }
}

double time_recovery() {
    processes three(2);
    has_committed = false;
    double killed = 0;
    std::jthread killer([&] {
        while (!has_committed) std::this_thread::sleep_for(std::chrono::milliseconds(1));
        std::this_thread::sleep_for(std::chrono::milliseconds(100));
        killed = now();
        kill(three.pid_of(0), SIGKILL);
    });
    const double resumed = three.self().run(covey::run_team({}, covey::fn<compute_until_loss>));
    killer.join();
    return resumed - killed;
}

void print(const figure& f) {
    std::printf("%-60s %8.3f %-11s %s %s\n", f.benchmark.c_str(), f.ours, f.unit, f.goal_text().c_str(), f.verdict());
}

int run(const arguments& how) {
    samples cost, recovery;
    for (unsigned i = 0; i < how.number("--repeat", 5); ++i) {
        recovery.add(1000 * time_recovery());
        processes two(1);
        const std::array<double, 2> step = two.self().run(covey::run_team({.least = 2}, covey::fn<time_steps>, how.number("--seconds", 4)));
        cost.add(step[1] / step[0]);
    }
    report out("shards", how);
    print(out.add({.benchmark = "a commit of 16 MiB a rank every second, 2 processes",
                   .unit = "x the time",
                   .ours = cost.median(),
                   .goal = {goal::kind::at_most, 1.05}}));
    print(out.add({.benchmark = "from a kill until the solver computes again, 3 processes",
                   .unit = "ms",
                   .ours = recovery.median(),
                   .goal = {goal::kind::at_most, 75}}));
    return out.write();
}

}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    return bench::run(bench::arguments(argc, argv, {"--seconds", "--repeat", "--csv"}));
}
