// One of two ranks of Open MPI. Each owns half of the columns, and sends the other one message in each step that needs any.
#include "graph.hpp"

#ifdef COVEY_BENCH_MPI
#define OMPI_SKIP_MPICXX 1
#include <mpi.h>

#include <algorithm>

namespace bench {
namespace {

std::vector<std::uint64_t> run_half(const graph& g, const edges& inputs, unsigned nanoseconds, int rank) {
    const unsigned half = g.width / 2, first = static_cast<unsigned>(rank) * half;
    std::vector<std::uint64_t> row(g.width), next(g.width);
    const auto exchange = [&] {
        MPI_Sendrecv(&row[first], static_cast<int>(half), MPI_UINT64_T, 1 - rank, 0, &row[half - first], static_cast<int>(half),
                     MPI_UINT64_T, 1 - rank, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
    };
    for (unsigned step = 0; step < graph::steps; ++step) {
        const auto own = std::span(inputs).subspan(step * g.width + first, half);
        const auto crosses = [&](const std::vector<unsigned>& each) {
            return !each.empty() && (each.front() < first || each.back() >= first + half);
        };
        if (std::any_of(own.begin(), own.end(), crosses)) exchange();  // every shape is symmetric
        for (unsigned i = 0; i < half; ++i) next[first + i] = compute_from(own[i], first + i, nanoseconds, row.data());
        row.swap(next);
    }
    exchange();
    return row;
}

}  // namespace

int run_mpi_rank() {
    MPI_Init(nullptr, nullptr);
    int rank = 0;
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    const auto run = [rank](const graph& g, const edges& inputs, unsigned nanoseconds) { return run_half(g, inputs, nanoseconds, rank); };
    const auto agree = [](double time) {
        MPI_Allreduce(MPI_IN_PLACE, &time, 1, MPI_DOUBLE, MPI_MAX, MPI_COMM_WORLD);
        return time;
    };
    for (const graph& each : graphs) {
        const double shortest = shortest_task(each, run, agree);
        if (rank == 0) std::printf("%g\n", shortest);
    }
    return MPI_Finalize();
}

}  // namespace bench
#else
int bench::run_mpi_rank() { return 1; }
#endif
