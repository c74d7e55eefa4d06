// The shortest task that keeps two workers half busy, in dataflow graphs with the shapes of a stencil, an FFT and all-to-all: on two
// processes against Open MPI, and on two threads against OpenMP's tasks. The first are also run as recordings.
// The sides take turns, and the time includes building the graph.
//   bench_graphs [--repeat 3] [--csv FILE]
#include "graph.hpp"

#include <support/processes.hpp>
#include <support/sides.hpp>

#include <covey/covey.hpp>

#include <filesystem>

namespace bench {

std::uint64_t cell(unsigned column, unsigned nanoseconds, const std::vector<std::uint64_t>& inputs) {
    return compute(column, nanoseconds, inputs);
}

namespace {

#ifdef COVEY_BENCH_MPI
constexpr bool has_mpi = true;
#else
constexpr bool has_mpi = false;
#endif
#ifdef _OPENMP
constexpr bool has_openmp = true;
#else
constexpr bool has_openmp = false;
#endif

covey::task<std::vector<std::uint64_t>> run_dataflow(unsigned width, const edges* inputs, unsigned nanoseconds) {
    std::vector<covey::object_future<std::uint64_t>> row(width), next(width), taken;
    for (unsigned step = 0; step < graph::steps; ++step) {
        for (unsigned i = 0; i < width; ++i) {
            taken.clear();
            for (const unsigned column : (*inputs)[step * width + i]) taken.push_back(row[column]);
            next[i] = covey::spawn_object(covey::fn<cell>, i, nanoseconds, taken);
        }
        row.swap(next);
    }
    std::vector<std::uint64_t> results;
    results.reserve(row.size());
    for (const covey::object_future<std::uint64_t>& each : row) results.push_back(co_await each.get());
    co_return results;
}

int run_covey(bool has_two_processes) {
    processes mesh(has_two_processes ? 1 : 0, has_two_processes ? 1 : 2);
    return print_shortest_tasks([&mesh](const graph& g, const edges& inputs, unsigned nanoseconds) {
        return mesh.self().run(run_dataflow(g.width, &inputs, nanoseconds));
    });
}

void compare_sides(const arguments& given, bool has_two_processes, report& out) {
    const std::string self = std::filesystem::read_symlink("/proc/self/exe");
    const command ours{self, "--side", has_two_processes ? "processes" : "threads"};
    command theirs = has_two_processes ? mpirun("2", true, covey::available_cpus() >= 2) : command();
    theirs.insert(theirs.end(), {self, "--side", has_two_processes ? "mpi" : "openmp"});
    const char* const rival = has_two_processes ? "Open MPI" : "OpenMP";
    const bool has_rival = has_two_processes ? has_mpi : has_openmp;
    if (!has_rival) std::printf("Built without %s, so there is no baseline.\n", rival);
    std::vector<samples> our_times(graphs.size()), their_times(graphs.size()), recorded_times(graphs.size());
    for (unsigned i = 0; i < given.number("--repeat", 3); ++i) {
        run_side(ours, our_times);
        if (has_two_processes) run_side({self, "--side", "recorded"}, recorded_times);
        if (has_rival) run_side(theirs, their_times);
    }
    for (std::size_t i = 0; i < graphs.size(); ++i) {
        goal wanted = has_two_processes ? goal{goal::kind::at_most, 15} : goal{goal::kind::ratio_at_most, 1};
        if (graphs.at(i).form != shape::stencil) wanted = {};
        const std::string name = std::string(has_two_processes ? "2 processes, " : "2 threads, ") + graphs.at(i).name;
        const auto show = [&](const std::string& title, const samples& times, goal bound) {
            const figure& f = out.add(compare(title, 1, "us", times, their_times[i], rival, bound));
            std::printf("%-45s %6.2f us, %s %.2f us  %s %s\n", title.c_str(), f.ours, rival, f.peer, f.goal_text().c_str(), f.verdict());
        };
        show(name, our_times[i], wanted);
        if (has_two_processes) show(name + ", recorded", recorded_times[i], {goal::kind::ratio_at_most, 2});
    }
    std::fflush(stdout);
}

}  // namespace
}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments given(argc, argv, {"--repeat", "--csv", "--side"});
    const std::string side = given.text("--side", "");
    if (side == "mpi") return bench::run_mpi_rank();
    if (side == "openmp") return bench::run_openmp();
    if (side == "recorded") return bench::run_recorded();
    if (!side.empty()) return bench::run_covey(side == "processes");
    bench::report out("graphs", given);
    for (const bool has_two_processes : {true, false}) bench::compare_sides(given, has_two_processes, out);
    return out.write();
}
