// A stencil graph of dependent calls on two processes with one thread each. The time includes building the graph.
//   bench_dataflow [--calls 100000] [--width 100] [--microseconds 50] [--rounds 3] [--csv FILE]
#include "support/processes.hpp"
#include "support/report.hpp"

#include <covey/covey.hpp>

#include <chrono>
#include <cstdio>
#include <numeric>
#include <string>
#include <vector>

namespace bench {

unsigned cell(unsigned left, unsigned middle, unsigned right, unsigned microseconds) {
    const auto end = std::chrono::steady_clock::now() + std::chrono::microseconds(microseconds);
    while (std::chrono::steady_clock::now() < end) static_cast<void>(0);
    return (left ^ middle >> 3) * 31 + right + 1;
}

unsigned total(const std::vector<unsigned>& row) { return std::accumulate(row.begin(), row.end(), 0U); }

/// Returns the last row of a ring of cells, each of which depends on three cells of the row before.
template <std::invocable<unsigned, unsigned, unsigned> Apply>
auto stencil(unsigned width, unsigned steps, Apply apply) {
    std::vector<decltype(apply(0U, 0U, 0U))> row(width), next(width);
    for (unsigned i = 0; i < width; ++i) row[i] = apply(i, i, i);
    for (unsigned step = 1; step < steps; ++step) {
        for (unsigned i = 0; i < width; ++i) next[i] = apply(row[(i + width - 1) % width], row[i], row[(i + 1) % width]);
        row.swap(next);
    }
    return row;
}

covey::task<unsigned> run_graph(unsigned width, unsigned steps, unsigned microseconds) {
    const auto call = [microseconds](const auto&... inputs) { return covey::spawn_object(covey::fn<cell>, inputs..., microseconds); };
    const auto last = stencil(width, steps, call);
    co_return co_await covey::remote(covey::fn<total>, last);
}

void print(const figure& f) {
    std::printf("%-55s %8.2f %-11s %s %s\n", f.benchmark.c_str(), f.ours, f.unit, f.goal_text().c_str(), f.verdict());
}

int run(const arguments& how) {
    const unsigned width = how.number("--width", 100), microseconds = how.number("--microseconds", 50);
    const unsigned steps = std::max(1U, how.number("--calls", 100'000) / width);
    processes two(1);
    const auto time = [&](unsigned rows) {
        const unsigned expected = total(stencil(width, rows, [](auto... inputs) { return cell(inputs..., 0); }));
        samples all;
        for (unsigned i = 0; i < how.number("--rounds", 3); ++i)
            all.add(seconds([&] { require(two.self().run(run_graph(width, rows, microseconds)) == expected, "the serial result"); }));
        return all.median();
    };
    report out("dataflow", how);
    const std::string name =
        "stencil of " + std::to_string(width * steps) + " calls of " + std::to_string(microseconds) + " us, 2 processes";
    const double base = time(steps);
    print(out.add({.benchmark = name,
                   .unit = "efficiency",
                   .ours = 1e-6 * microseconds * width * steps / 2 / base,
                   .goal = {goal::kind::at_least, 0.5}}));
    print(out.add({.benchmark = "ten times as many calls",
                   .unit = "x the time",
                   .ours = time(10 * steps) / base,
                   .goal = {goal::kind::at_most, 12}}));
    return out.write();
}

}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    return bench::run(bench::arguments(argc, argv, {"--calls", "--width", "--microseconds", "--rounds", "--csv"}));
}
