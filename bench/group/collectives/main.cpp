// Every collective on floats against Open MPI, through shared memory and over loopback TCP. The two sides take turns.
//   group_collectives [--ranks 2,4] [--links memory,network] [--only all_reduce] [--repeat 3] [--csv FILE]
//
// With a CPU for each rank, Open MPI is pinned and polls. covey has its default settings in shared memory, and is pinned and polls over
// TCP. With fewer CPUs, nothing is pinned, Open MPI yields when idle, and covey has its default settings.
#include "cases.hpp"

#include <support/sides.hpp>

#include <filesystem>

namespace bench {

namespace {

#ifdef COVEY_BENCH_MPI
constexpr bool has_mpi = true;
#else
constexpr bool has_mpi = false;
#endif

goal goal_of(const test_case& c, const std::string& ranks, bool by_memory) {
    if (c.what != operation::all_reduce) return {};
    if (ranks == "4" && !by_memory && c.bytes == 8) return {goal::kind::ratio_at_most, 1.2};
    if (ranks == "4" && !by_memory && c.bytes == 8 << 20) return {goal::kind::ratio_at_most, 1.0};
    if (ranks != "2") return {};
    if (c.bytes <= 2048) return {goal::kind::ratio_at_most, by_memory ? 1.25 : 1.1};
    return {goal::kind::ratio_at_most, by_memory ? 1.0 : 1.15};
}

std::string size_text(std::size_t bytes) {
    if (bytes < 1024) return std::to_string(bytes) + " B";
    return bytes < 1 << 20 ? std::to_string(bytes >> 10) + " KiB" : std::to_string(bytes >> 20) + " MiB";
}

void compare_sides(const arguments& given, const std::string& ranks, const std::string& links, report& out) {
    const std::string self = std::filesystem::read_symlink("/proc/self/exe"), only = given.text("--only", "all");
    const bool by_memory = links == "memory", has_cpus = std::stoul(ranks) <= covey::available_cpus();
    const std::vector<test_case> cases = cases_of(only);
    require(!cases.empty() && (by_memory || links == "network"), "--only names an operation, and --links memory or network");
    setenv("COVEY_LINKS", links.c_str(), 1);
    const command ours{self, "--side", !by_memory && has_cpus ? "polling" : "default", "--ranks", ranks, "--only", only};
    command theirs = mpirun(ranks, by_memory, has_cpus);
    theirs.insert(theirs.end(), {self, "--side", "mpi", "--only", only});
    std::vector<samples> our_times(cases.size()), their_times(cases.size());
    for (unsigned i = 0; i < given.number("--repeat", 3); ++i) {
        run_side(ours, our_times);
        if (has_mpi) run_side(theirs, their_times);
    }
    for (std::size_t i = 0; i < cases.size(); ++i) {
        std::string name = std::string(by_memory ? "by memory, " : "") + ranks + " ranks, " + std::string(cases[i].name());
        if (cases[i].what != operation::barrier) name += " of " + size_text(cases[i].bytes);
        const figure& f = out.add(compare(name, 1, "us", our_times[i], their_times[i], "Open MPI", goal_of(cases[i], ranks, by_memory)));
        std::printf("| %s | %.2f | %.2f | %.2f | %s | %s |\n", name.c_str(), f.ours, f.peer, f.ratio(), f.goal_text().c_str(), f.verdict());
    }
    std::fflush(stdout);
}

}  // namespace

}  // namespace bench

int main(int argc, char** argv) {
    const bench::arguments given(argc, argv, {"--ranks", "--links", "--only", "--repeat", "--csv", "--side"});
    const std::string side = given.text("--side", "");
    if (side == "mpi") return bench::run_mpi_rank(given.text("--only", "all"));
    if (!side.empty()) return bench::run_covey_ranks(given.number("--ranks", 2), side == "polling", given.text("--only", "all"));
    if (!bench::has_mpi) std::puts("Built without Open MPI (Debian: libopenmpi-dev), so there is no baseline.");
    bench::report out("group_collectives", given);
    std::printf("%s, microseconds\n\n| case | covey | Open MPI | ratio | goal | met |\n| --- | --- | --- | --- | --- | --- |\n",
                bench::compiler().c_str());
    for (const std::string& ranks : given.list("--ranks", "2,4")) {
        for (const std::string& links : given.list("--links", "memory,network")) bench::compare_sides(given, ranks, links, out);
    }
    return out.write();
}
