// The same seed gives the same run with every compiler: two runs are compared with what was recorded of them.
#include <support/sim/chaos.hpp>

#include <catch2/catch.hpp>

#include <string>

namespace covey_test_sim_recorded {  // so that test files can be compiled together

namespace sim = covey::sim;
using namespace std::chrono_literals;

TEST_CASE("delays, losses and fault schedules are the recorded ones, with every compiler", "[sim][recorded]") {
    std::uint64_t hash = 0;
    sim::network net(7, {.loss = 0.2, .duplication = 0.3, .delay_min = 1ms, .delay_mean = 40ms});
    for (sim::host_index i = 0; i < 10'000; ++i) {
        const auto fate = net.datagram(i % 5, i % 7 + 5, 100, covey::time_point{} + 1000s);
        hash = covey::hash_combine(hash, fate.copies);
        for (unsigned c = 0; c < fate.copies; ++c) hash = covey::hash_combine(hash, static_cast<std::uint64_t>(fate.delay[c].count()));
    }
    for (std::uint64_t seed = 1; seed <= 100; ++seed) {
        hash = covey::hash_combine(hash, covey::fnv1a(to_string(sim::draw_schedule(seed, {.hosts = 20, .newcomers = 5}))));
    }
    // It changes only with the distributions and the draws of this room.
    CHECK(hash == 0xe390fb8f8ea6fe03);
}

TEST_CASE("a small fleet under faults runs as recorded, with every compiler", "[sim][recorded]") {
    sim::chaos_options o;
    o.fleet.seed = 77;
    o.peers = 12;
    o.length = 30s;
    o.faults = sim::parse_schedule(
        "at 0s for 20s loss 0.2; at 1s for 20s duplication 0.3; at 2s for 10s reorder 0.06; at 3s for 9s partition 0-5 | 6-11; at 4s for "
        "12s pause 7; "
        "at 5s for 6s crash_epoch 3,8; at 8s for 9s drift 4 7000; at 15s for 8s slow 5 0.004; at 20s for 5s leave 9");
    const sim::chaos_result r = sim::run_chaos(o);
    CHECK(r.failure.empty());
    // Whoever changes what the mesh sends or when records the new value here, having seen it with g++ and with clang.
    CHECK(r.hash == 0x9dba9c00f56776e9);
}

}  // namespace covey_test_sim_recorded
