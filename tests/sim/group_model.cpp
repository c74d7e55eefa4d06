// Every collective against the serial model on a lossy network, with a rank killed at a random moment.
#include <group/cancelled_receives.hpp>
#include <group/model.hpp>

#include "started.hpp"
#include "support.hpp"

namespace covey_test_sim_group_model {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::started;

task<std::size_t> rank_main(cpu_group* group, std::size_t ranks, std::uint64_t seed, std::size_t* ready) {
    *group = co_await cpu_group::join("model", ranks, 60s);
    co_await covey_test_group_model::check_split(group, seed);
    ++*ready;
    co_return co_await covey_test_group_model::check_across_failure(group, seed);
}

TEST_CASE("collectives match the serial model before and after a rank is killed", "[sim][group]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 8 : 24, [](std::uint64_t seed) {
        const sim_test::leaks_allowed allowed;
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        const std::size_t n = 2 + seed % 8;
        sim::faults network;
        network.loss = 0.01;
        network.delay_mean = 1ms;
        sim::simulation sim(seed, network);
        auto peers = sim_test::start_mesh(sim, n);
        std::vector<cpu_group> groups(n);
        std::vector<std::unique_ptr<started<std::size_t>>> ranks;
        ranks.reserve(n);
        std::size_t ready = 0;
        for (std::size_t i = 0; i < n; ++i)
            ranks.push_back(std::make_unique<started<std::size_t>>(*peers[i], rank_main(&groups[i], n, seed, &ready)));
        REQUIRE(sim.run_until([&] { return ready == n; }, 120s));
        sim.run_for(std::chrono::microseconds(random.below(300'000)));

        const std::size_t doomed = random.below(n);
        sim.kill(sim.at(static_cast<sim::host_index>(doomed)));
        // NOLINTNEXTLINE(bugprone-unused-return-value): its coroutine is lost with its machine
        static_cast<void>(ranks[doomed].release());
        peers[doomed]->close();
        REQUIRE(sim.run_until([&] { return std::ranges::all_of(ranks, [](const auto& r) { return !r || r->done(); }); }, 300s));
        for (const auto& each : ranks) {
            if (each) CHECK(each->result() == n - 1);
        }
        for (const auto& each : peers) each->close();
        sim.run_for(5s);
    });
}

task<void> receiving_rank(std::size_t ranks, std::uint64_t seed, std::size_t* cancelled) {
    const cpu_group group = co_await cpu_group::join("receives", ranks, 60s);
    *cancelled += co_await covey_test_group_model::check_cancelled_receives(&group, seed, 4ms);
}

TEST_CASE("receives that time out at random lose no message and keep the order", "[sim][group]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 8 : 24, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        const std::size_t n = 1 + seed % 4;
        sim::faults network;
        network.loss = 0.01;
        network.delay_mean = 1ms;
        sim::simulation sim(seed, network);
        auto peers = sim_test::start_mesh(sim, n);
        std::vector<std::unique_ptr<started<void>>> ranks;
        ranks.reserve(n);
        std::size_t cancelled = 0;
        for (const auto& each : peers) ranks.push_back(std::make_unique<started<void>>(*each, receiving_rank(n, seed, &cancelled)));
        REQUIRE(sim.run_until([&] { return std::ranges::all_of(ranks, [](const auto& r) { return r->done(); }); }, 300s));
        for (const auto& each : ranks) CHECK_NOTHROW(each->result());
        CHECK(cancelled > 0);
        sim_test::end_mesh(sim, peers, ranks);
    });
}

}  // namespace covey_test_sim_group_model
