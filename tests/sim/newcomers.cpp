// A peer that is called before its seed's answer has arrived, or that leaves right after another has joined.
#include <covey/actor/names.hpp>
#include <covey/call/remote.hpp>
#include <covey/object/object.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <string>

namespace covey_test_sim_newcomers {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;

struct tally {
    int sum = 0;
    int add(int n) { return sum += n; }
};

task<object<int>> put_value(unsigned replicas) { co_return co_await put(7, {.replicas = replicas}); }
task<bool> finds_tally() { co_return (co_await find<tally>("tally")).has_value(); }
task<int> read_value(object<int> from) {
    const auto view = co_await from.get();
    co_return *view;
}

void add_peer(driven_mesh& mesh, const std::string& seed = "10.0.0.1:7400") {
    peer_config config;
    config.bind = "127.0.0.1:7400";
    config.name = "h" + std::to_string(mesh.peers.size());
    config.membership = mesh::profile::local();
    config.join = {seed};
    mesh.peers.push_back(std::make_unique<peer>(mesh.sim.add_host(config.name), config));
}

void leave(driven_mesh& mesh, std::size_t index) {
    bool has_left = false;
    mesh.peers[index]->start_leave([&has_left] { has_left = true; });
    REQUIRE(mesh.sim.run_until([&] { return has_left; }, 120s));
    mesh.peers[index]->close();
}

/// Runs `scene` for several seeds, from the moment at which peer 0 learns of peer 1, while the answer to peer 1 is delayed.
void for_newcomers(void (*scene)(driven_mesh&), void (*prepare)(driven_mesh&) = nullptr) {
    int runs = 0;
    int informed_early = 0;  // gossip can overtake the delayed answer
    sim_test::run_seeds(5, [&](std::uint64_t seed) {
        driven_mesh mesh(seed, 1);
        if (prepare != nullptr) prepare(mesh);
        mesh.sim.net().set_faults({.delay_min = 300ms});
        add_peer(mesh);
        REQUIRE(mesh.sim.run_until([&] { return mesh.peers[0]->members().size() == 2; }, 30s));
        mesh.sim.run_for(1ms);
        mesh.sim.net().set_faults({});
        mesh.run(0, remote(on(mesh.id(1)), fn<put_value>, 0U));
        ++runs;
        if (mesh.peers[1]->members().size() != 1) ++informed_early;
        scene(mesh);
    });
    CHECK(informed_early <= runs / 10);
}

actor<tally> spawn_tally(driven_mesh& mesh, actor_options options) {
    options.name = "tally";
    const actor<tally> a = mesh.run(0, spawn_actor<tally>(options));
    mesh.run(0, a.call<&tally::add>(40));
    return a;
}

TEST_CASE("an actor on a new peer survives when that peer leaves at once", "[sim][actor][names]") {
    for_newcomers([](driven_mesh& mesh) {
        const actor<tally> a = spawn_tally(mesh, {.target = mesh.id(1), .restarts = 1});
        leave(mesh, 1);
        CHECK(mesh.run(0, a.call<&tally::add>(2)) == 42);
    });
}

TEST_CASE("an actor on a new peer has its replica before its first reply", "[sim][actor][names]") {
    for_newcomers([](driven_mesh& mesh) {
        const actor<tally> a = spawn_tally(mesh, {.target = mesh.id(1), .replicas = 1});
        mesh.kill(1);
        CHECK(mesh.run(0, a.call<&tally::add>(2)) == 42);
    });
}

TEST_CASE("a new peer knows the names that are taken", "[sim][actor][names]") {
    const auto take_name = [](driven_mesh& mesh) { spawn_tally(mesh, {}); };
    const auto spawn_again = [](driven_mesh& mesh) {
        const actor_options there{.target = mesh.id(1), .name = "tally"};
        CHECK(mesh.run(0, sim_test::error_of(spawn_actor<tally>(there))) == errc::name_taken);
    };
    for_newcomers(spawn_again, take_name);
    for_newcomers([](driven_mesh& mesh) { CHECK(mesh.run(0, remote(on(mesh.id(1)), fn<finds_tally>))); }, take_name);
}

TEST_CASE("an object of a new peer outlives that peer", "[sim][object]") {
    for_newcomers([](driven_mesh& mesh) {
        const object<int> replicated = mesh.run(0, remote(on(mesh.id(1)), fn<put_value>, 1U));
        mesh.kill(1);
        CHECK(mesh.run(0, read_value(replicated)) == 7);
    });
    for_newcomers([](driven_mesh& mesh) {
        const object<int> single = mesh.run(0, remote(on(mesh.id(1)), fn<put_value>, 0U));
        leave(mesh, 1);
        CHECK(mesh.run(0, read_value(single)) == 7);
    });
}

TEST_CASE("a new peer of a larger mesh waits for its table when a member other than its seed calls", "[sim][actor][object]") {
    const int what = GENERATE(0, 1, 2);
    sim_test::run_seeds(5, [what](std::uint64_t seed) {
        driven_mesh mesh(seed, 5);
        spawn_tally(mesh, {});
        mesh.sim.net().set_faults(5, {.delay_min = 700ms});
        add_peer(mesh);
        REQUIRE(mesh.sim.run_until([&] { return mesh.peers[3]->members().size() == 6; }, 30s));
        mesh.sim.net().clear_faults(5);
        REQUIRE(mesh.peers[5]->members().size() < 6);
        if (what == 0) {
            const actor_options taken{.target = mesh.id(5), .name = "tally"};
            CHECK(mesh.run(3, sim_test::error_of(spawn_actor<tally>(taken))) == errc::name_taken);
        } else if (what == 1) {
            const object<int> replicated = mesh.run(3, remote(on(mesh.id(5)), fn<put_value>, 2U));
            mesh.kill(5);
            CHECK(mesh.run(3, read_value(replicated)) == 7);
        } else {
            const actor<tally> unnamed = mesh.run(3, spawn_actor<tally>({.target = mesh.id(5), .restarts = 1}));
            mesh.run(3, unnamed.call<&tally::add>(40));
            bool has_left = false;
            mesh.peers[5]->start_leave([&has_left] { has_left = true; }, 8s);
            REQUIRE(mesh.sim.run_until([&] { return has_left; }, 30s));
            mesh.peers[5]->close();
            CHECK(mesh.run(3, unnamed.call<&tally::add>(2)) == 42);
        }
    });
}

TEST_CASE("an actor moves to a peer that joined just before its own peer left", "[sim][actor][names]") {
    const std::size_t earlier_peers = GENERATE(1U, 2U);  // the second one leaves first
    const actor_options options = GENERATE(actor_options{.restarts = 1}, actor_options{.replicas = 2});
    sim_test::run_seeds(10, [&](std::uint64_t seed) {
        driven_mesh mesh(seed, earlier_peers);
        actor_options first = options;
        first.target = mesh.id(0);
        spawn_tally(mesh, first);
        if (earlier_peers == 2) leave(mesh, 1);
        add_peer(mesh);
        REQUIRE(mesh.sim.run_until([&] { return mesh.peers[0]->members().size() == 2; }, 30s));
        leave(mesh, 0);
        const std::optional<actor<tally>> moved = mesh.run(earlier_peers, find<tally>("tally"));
        REQUIRE(moved);
        CHECK(mesh.run(earlier_peers, moved->call<&tally::add>(2)) == 42);
    });
}

TEST_CASE("a peer whose seed is absent starts a named actor without delay", "[sim][actor][names]") {
    driven_mesh mesh(1, 1);
    add_peer(mesh, "10.0.0.1:7401");
    const time_point begin = mesh.sim.now();
    mesh.run(1, spawn_actor<tally>({.name = "tally"}));
    CHECK(mesh.sim.now() - begin < 100ms);
}

}  // namespace covey_test_sim_newcomers
