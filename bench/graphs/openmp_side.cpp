// OpenMP's tasks on two threads. One thread creates the graph, with a dependence for each edge.
#include "graph.hpp"

#ifdef _OPENMP
namespace bench {
namespace {

std::vector<std::uint64_t> run_tasks(const graph& g, const edges& inputs, unsigned nanoseconds) {
    const unsigned width = g.width;
    std::vector<std::uint64_t> results(std::size_t{graph::steps + 1} * width);  // the first row is no task's
#pragma omp parallel num_threads(graph::workers)
#pragma omp single
    for (unsigned task = 0; task < graph::steps * width; ++task) {
        const std::vector<unsigned>* const from = &inputs[task];
        [[maybe_unused]] const unsigned* const columns = from->data();
        [[maybe_unused]] const auto count = static_cast<int>(from->size());
        std::uint64_t* const before = &results[task - task % width];
        std::uint64_t* const own = &results[task + width];
#pragma omp task firstprivate(from, before, own, task) depend(iterator(i = 0 : count), in : before[columns[i]]) depend(out : own[0])
        *own = compute_from(*from, task % width, nanoseconds, before);
    }
    return {results.end() - width, results.end()};
}

}  // namespace

int run_openmp() { return print_shortest_tasks(run_tasks); }

}  // namespace bench
#else
int bench::run_openmp() { return 1; }
#endif
