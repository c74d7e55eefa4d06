// Random graphs on simulated peers that die, join and are cut off.
#include <flow/random_graph.hpp>
#include <simulate/seeded.hpp>

#include <covey/core/detail/process_limits.hpp>

#include <catch2/catch.hpp>

namespace covey_test_simulate_graphs {

using namespace covey;
using namespace std::chrono_literals;

task<int> run_recorded() {
    const std::uint64_t seed = (co_await get_context()).scheduler->random();
    const flow::run_options options{.commit_period = seed % 2 == 0 ? 0ms : 5ms};
    co_return co_await covey_test_random_graph::check_recorded(seed, options) ? 0 : 1;
}

task<int> run_dataflow() {
    const std::uint64_t seed = (co_await get_context()).scheduler->random();
    co_return co_await covey_test_random_graph::check_dataflow(seed) ? 0 : 1;
}

TEST_CASE("random recordings give the serial result under faults", "[flow]") {
    const sim::check_options options{.peers = 4, .faults = {.kills = 1, .partitions = 1, .joins = 1}};
    covey_test::check_seeds(40, [](peer&) { return run_recorded(); }, options);
}

/// With the small limit, most results are checkpoints.
TEST_CASE("random dataflow gives the serial result under faults, at any limit of its lineage", "[flow]") {
    struct restorer {
        std::size_t before = detail::process_limits::lineage_bytes_max.get();
        ~restorer() { detail::process_limits::lineage_bytes_max.value = before; }
    } const limit;
    detail::process_limits::lineage_bytes_max.value = GENERATE(false, true) ? 4000 : limit.before;
    const sim::check_options options{.peers = 4, .faults = {.kills = 2, .partitions = 1, .joins = 1}};
    covey_test::check_seeds(20, [](peer&) { return run_dataflow(); }, options);
}

}  // namespace covey_test_simulate_graphs
