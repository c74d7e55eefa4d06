// Untargeted calls on whole peers that are paused or missing.
//
// COVEY_SIM_SEED=17 runs one seed, COVEY_SIM_SEEDS=500 so many.
#include <covey/call/detail/resource_request.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/peer.hpp>
#include <covey/place/gang.hpp>
#include <covey/sim/simulation.hpp>
#include <covey/task/when_all.hpp>

#include "started.hpp"
#include "support.hpp"

#include <catch2/catch.hpp>

#include <cstdint>
#include <map>
#include <vector>

namespace covey_test_sim_placement {

using namespace covey;
using namespace std::chrono_literals;

std::map<std::uint64_t, std::uint64_t> ran;  // calls that ended, by peer

/// Takes its host as long as anything does there.
void take_a_moment(context& ctx) { ++ran[ctx.self().value]; }

task<int> start_many() {
    std::vector<task<void>> calls;
    for (int i = 0; i < 3000; ++i) calls.push_back(remote(fn<take_a_moment>));
    co_await when_all(std::move(calls));
    co_return 0;
}

TEST_CASE("who could not be told of work is told again, also when no more comes", "[place]") {
    sim_test::run_seeds(10, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        ran.clear();
        sim::simulation sim(seed);
        auto peers = sim_test::start_mesh(sim, 2, mesh::profile::wan());  // which suspects nobody so soon
        for (sim::host_index h = 0; h < 2; ++h) sim.slow(sim.at(h), 1ms);
        sim.run_for(2s);  // the other one has asked, and waits to hear of work
        sim.pause(sim.at(1), 4s);
        {
            sim_test::started<int> all(*peers[0], start_many());
            REQUIRE(sim.run_until([&] { return all.done(); }, 120s));
        }
        CHECK(ran[peers[1]->id().value] > 100);
        sim_test::end_mesh(sim, peers);
    });
}

task<int> answer() { co_return 42; }

task<std::vector<errc>> ask_all() {
    std::vector<task<result<int>>> calls;
    for (int i = 0; i < 50; ++i) calls.push_back(detail::result_of(remote({.gpus = 1}, fn<answer>)));
    std::vector<errc> ended;
    const auto results = co_await when_all(std::move(calls));
    for (const result<int>& each : results) {
        try {
            if (each.error() != nullptr) std::rethrow_exception(each.error());
            ended.push_back(errc{});
        } catch (const error& e) {
            ended.push_back(static_cast<errc>(e.code().value()));
        }
    }
    co_return ended;
}

TEST_CASE("calls wait half a minute together for a GPU whose process does not come", "[place]") {
    sim::simulation sim(1);
    peer_config config;
    config.bind = "127.0.0.1:7400";
    config.add_label(detail::concat({detail::gpu_processes_label, "=1"}));
    peer only(sim.add_host("h0"), config);
    {
        const time_point begin = only.env().now();
        sim_test::started<std::vector<errc>> calls(only, ask_all());
        REQUIRE(sim.run_until([&] { return calls.done(); }, 100s));
        CHECK(only.env().now() - begin > 29s);
        CHECK(only.env().now() - begin < 35s);
        CHECK(calls.result() == std::vector<errc>(50, errc::no_such_resources));
    }
    only.close();
    sim.run_for(1s);
}

}  // namespace covey_test_sim_placement

template struct covey::expose<covey_test_sim_placement::take_a_moment>;
