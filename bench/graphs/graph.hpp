// The graphs that every side runs, and how a side is measured.
#pragma once

#include <support/report.hpp>

#include <array>
#include <bit>
#include <chrono>
#include <concepts>
#include <cstdint>
#include <cstdio>
#include <span>
#include <vector>

namespace bench {

enum class shape : std::uint8_t { stencil, fft, all_to_all };

/// Rows of `width` tasks, each of which takes results of the row before.
struct graph {
    static constexpr unsigned workers = 2, steps = 200;

    const char* name;
    shape form;
    unsigned width;

    /// The inputs repeat after so many steps.
    unsigned stages() const { return std::max<unsigned>(1, static_cast<unsigned>(std::countr_zero(width))); }

    /// Returns the columns that a task reads, in ascending order.
    std::vector<unsigned> inputs(unsigned step, unsigned column) const {
        std::vector<unsigned> all;
        for (unsigned other = 0; step != 0 && other < width; ++other) {
            const bool is_neighbour = other + 1 >= column && other <= column + 1;
            const bool is_partner = other == column || other == (column ^ 1U << step % stages());
            if (form == shape::all_to_all || (form == shape::stencil ? is_neighbour : is_partner)) all.push_back(other);
        }
        return all;
    }
};

inline constexpr std::array graphs{graph{"stencil, 2 wide", shape::stencil, 2}, graph{"stencil, 16 wide", shape::stencil, 16},
                                   graph{"FFT, 16 wide", shape::fft, 16}, graph{"all-to-all, 16 wide", shape::all_to_all, 16}};

/// One task. It computes for so long, and its result depends on the order of all inputs.
inline std::uint64_t compute(unsigned column, unsigned nanoseconds, std::span<const std::uint64_t> inputs) {
    const auto end = std::chrono::steady_clock::now() + std::chrono::nanoseconds(nanoseconds);
    std::uint64_t result = column + 1;
    for (const std::uint64_t each : inputs) result = result * 6364136223846793005U + each;
    while (nanoseconds != 0 && std::chrono::steady_clock::now() < end) static_cast<void>(0);
    return result;
}

/// The inputs of each task, row by row. It is made before a side is timed.
using edges = std::vector<std::vector<unsigned>>;

inline edges edges_of(const graph& g) {
    edges all;
    all.reserve(std::size_t{graph::steps} * g.width);
    for (unsigned i = 0; i < graph::steps * g.width; ++i) all.push_back(g.inputs(i / g.width, i % g.width));
    return all;
}

/// Computes a task from the whole row before it.
inline std::uint64_t compute_from(const std::vector<unsigned>& inputs, unsigned column, unsigned nanoseconds, const std::uint64_t* row) {
    std::array<std::uint64_t, 16> values{};
    for (std::size_t i = 0; i < inputs.size(); ++i) values.at(i) = row[inputs[i]];
    return compute(column, nanoseconds, std::span(values).first(inputs.size()));
}

inline std::vector<std::uint64_t> run_serially(const graph& g, const edges& inputs, unsigned steps) {
    std::vector<std::uint64_t> row(g.width), next(g.width);
    for (unsigned step = 0; step < steps; ++step) {
        const unsigned alike = step == 0 ? 0 : 1 + (step - 1) % g.stages();
        for (unsigned i = 0; i < g.width; ++i) next[i] = compute_from(inputs[alike * g.width + i], i, 0, row.data());
        row.swap(next);
    }
    return row;
}

/// Returns the microseconds of the shortest task that keeps the workers half busy, counting its overhead: the "minimum effective task
/// granularity" of Slaughter et al., SC 2020. `run(graph, edges, nanoseconds)` returns the last row, and `agree` makes a time the same on
/// all processes of the side.
template <std::invocable<const graph&, const edges&, unsigned> Run, std::invocable<double> Agree>
double shortest_task(const graph& g, Run run, Agree agree, unsigned steps = graph::steps) {
    const edges inputs = edges_of(g);
    const std::vector<std::uint64_t> expected = run_serially(g, inputs, steps);
    double last_efficiency = 0, last_time = 0;
    for (unsigned nanoseconds = 125;; nanoseconds *= 2) {
        samples times;
        for (int i = 0; i < 5; ++i) times.add(seconds([&] { require(run(g, inputs, nanoseconds) == expected, "the serial result"); }));
        const double time = 1e6 * agree(times.median()) * graph::workers / (steps * g.width), efficiency = 1e-3 * nanoseconds / time;
        if (efficiency >= 0.5 || nanoseconds > 4'000'000)
            return last_time == 0 ? time : last_time + (time - last_time) * (0.5 - last_efficiency) / (efficiency - last_efficiency);
        last_efficiency = efficiency;
        last_time = time;
    }
}

/// Prints that figure for each graph, on a side with one driver.
template <std::invocable<const graph&, const edges&, unsigned> Run>
int print_shortest_tasks(Run run) {
    for (const graph& each : graphs) std::printf("%g\n", shortest_task(each, run, [](double time) { return time; }));
    return 0;
}

/// Each is one process of its side. @{
int run_mpi_rank();
int run_openmp();
int run_recorded();
/// @}

}  // namespace bench
