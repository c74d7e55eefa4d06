// Compiled graphs in virtual time.
#include <covey/flow.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <stdexcept>
#include <vector>

namespace covey_test_sim_flow {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

struct layer {
    static inline int calls = 0, stops = 0;

    task<int> mix(int a, int b) const {
        ++calls;
        if (a < 0) throw std::domain_error("negative");
        co_await schedule_after(std::chrono::milliseconds(a));
        co_return (3 * a + b) % 101;
    }
    void ignore(int /*value*/) const {}
    void on_stop() const { ++stops; }
};

struct scene : driven_mesh {
    explicit scene(std::uint64_t seed) : driven_mesh(seed, 4) {
        for (std::size_t i = 0; i < layers.size(); ++i) layers[i] = run(0, spawn_actor<layer>(on(id(i))));
        layer::calls = layer::stops = 0;
    }
    flow::graph<int, int> chain(std::size_t first, std::size_t second) {
        return run(0, flow::connect({.in_flight = 2},
                                    flow::call<&layer::mix>(layers[second], in, flow::call<&layer::mix>(layers[first], in, in))));
    }
    std::vector<actor<layer>> layers{4};
    flow::node<int, int> in = flow::input<int>();
};

TEST_CASE("random graphs give the results of the same calls in sequence", "[sim][flow]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 3 : 10, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        scene s(seed);
        random_source random(seed);
        std::vector nodes{s.in};
        std::vector<std::vector<int>> expected{{0}, {7}, {50}, {99}, {13}};  // by run and node
        for (std::size_t i = 1; i <= 8; ++i) {
            const std::size_t a = random.below(i), b = random.below(i);
            nodes.push_back(flow::call<&layer::mix>(s.layers[random.below(4)], nodes[a], nodes[b]));
            for (std::vector<int>& each : expected) each.push_back((3 * each[a] + each[b]) % 101);
        }
        const auto graph = s.run(0, flow::connect({.in_flight = 3}, nodes[8], nodes[7], flow::call<&layer::ignore>(s.layers[1], nodes[6])));
        std::vector<sim_test::started<std::tuple<int, int, std::monostate>>*> runs(expected.size());
        for (std::size_t i = 0; i < runs.size(); ++i) runs[i] = &s.start(0, graph.call(expected[i][0]));
        for (std::size_t i = 0; i < runs.size(); ++i)
            CHECK((s.finish(*runs[i]) == std::tuple(expected[i][8], expected[i][7], std::monostate())));
    });
}

TEST_CASE("an exception or a timeout ends one run of a graph", "[sim][flow]") {
    scene s(1);
    auto graph = s.chain(1, 2);
    for (int i = 0; i < 3; ++i) {
        try {
            s.run(0, graph.call(-1));
            FAIL("the stage throws");
        } catch (const remote_error& e) {
            CHECK((e.type_name() == "std::domain_error" && e.message() == "negative" && e.peer() == s.id(1)));
        }
        CHECK(s.run(0, error_of(timeout(graph.call(1'000'000), 1s))) == errc::timed_out);
    }
    CHECK(s.run(0, graph.call(1)) == 7);
    CHECK(layer::calls == 8);
    CHECK_THAT(graph.to_dot(), Catch::Contains("layer::mix\"];\n  n0 -> n2;\n  n1 -> n2;\n"));

    s.layers.clear();
    s.sim.run_for(5s);
    CHECK(layer::stops == 2);
    graph = {};
    s.sim.run_for(5s);
    CHECK(layer::stops == 4);
}

TEST_CASE("runs beyond the window wait, and fail when a stage's peer dies", "[sim][flow]") {
    scene s(2);
    const auto graph = s.chain(1, 2);
    s.start(0, error_of(s.layers[2].call<&layer::mix>(1'000'000, 0)));
    std::vector<sim_test::started<std::error_code>*> runs(5);
    for (auto& each : runs) each = &s.start(0, error_of(graph.call(100)));
    s.sim.run_for(5s);
    CHECK(layer::calls == 3);
    s.kill(2);
    for (auto* const each : runs) CHECK(s.finish(*each));
    CHECK(s.run(0, s.chain(1, 3).call(1)) == 7);
}

TEST_CASE("a graph that cannot run is refused", "[sim][flow]") {
    scene s(3);
    const auto two_inputs = flow::call<&layer::mix>(s.layers[0], s.in, flow::input<int>());
    CHECK_THROWS_WITH(s.run(0, flow::connect(two_inputs)), Catch::Contains("more than one flow::input"));
    CHECK_THROWS_WITH(s.run(0, flow::connect({.in_flight = 0}, s.in)), Catch::Contains("in_flight"));
    CHECK_THROWS_WITH(flow::call<&layer::ignore>(actor<layer>(), s.in), Catch::Contains("empty"));
}

}  // namespace covey_test_sim_flow
