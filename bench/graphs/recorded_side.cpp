// One period of a graph as a recording, on two processes. It runs long enough to commit, and the time includes recording it.
#include "graph.hpp"

#include <support/processes.hpp>

#include <covey/flow/recording.hpp>

namespace bench {
namespace {

std::uint64_t cell_of_list(unsigned column, unsigned nanoseconds, const std::vector<std::uint64_t>& inputs) {
    return compute(column, nanoseconds, inputs);
}
std::uint64_t cell_of_two(unsigned column, unsigned nanoseconds, std::uint64_t a, std::uint64_t b) {
    return compute(column, nanoseconds, std::array{a, b});
}

covey::task<std::vector<std::uint64_t>> run_rows(const graph* g, unsigned nanoseconds, unsigned steps) {
    covey::flow::recording recorded;
    std::vector<covey::flow::value<std::uint64_t>> row(g->width);
    const auto add_step = [&](unsigned step) {
        const auto before = row;
        for (unsigned i = 0; i < g->width; ++i) {
            std::vector<covey::flow::value<std::uint64_t>> taken;
            for (const unsigned column : g->inputs(step, i)) taken.push_back(before[column]);
            row[i] = g->form == shape::fft && step != 0 ? recorded.call(covey::fn<cell_of_two>, i, nanoseconds, taken[0], taken[1])
                                                        : recorded.call(covey::fn<cell_of_list>, i, nanoseconds, taken);
        }
    };
    const unsigned period = g->form == shape::fft ? g->stages() : 1;
    for (unsigned step = 0; step < period; ++step) add_step(step);
    recorded.repeat(steps / period - 1, std::tie(row), [&](auto /*iteration*/) {
        for (unsigned step = 0; step < period; ++step) add_step(period + step);
    });
    return recorded.run({.team = {.least = graph::workers}, .commit_period = std::chrono::milliseconds(20)}, row);
}

}  // namespace

int run_recorded() {
    processes mesh(1, 1);
    for (const graph& each : graphs) {
        const unsigned steps = 160'000 / each.width;
        const auto run = [&](const graph& g, const edges&, unsigned nanoseconds) {
            return mesh.self().run(run_rows(&g, nanoseconds, steps));
        };
        std::printf("%g\n", shortest_task(each, run, [](double time) { return time; }, steps));
    }
    return 0;
}

}  // namespace bench
