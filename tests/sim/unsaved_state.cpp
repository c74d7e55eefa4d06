// State that an actor loses without having declared `restarts` is an error, and never a wrong answer.
#include <covey/call/detail/job_membership.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/covey.hpp>

#include <sim/driven_mesh.hpp>
#include <sim/machines.hpp>

#include <catch2/catch.hpp>

#include <cstddef>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace covey_test_sim_unsaved_state {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

struct account {
    int balance = 0;
    int add(int amount) { return balance += amount; }
};

TEST_CASE("a virtual actor that has lost all copies fails the open calls, or else the next one", "[sim][actor]") {
    const bool has_given_up = GENERATE(false, true);
    sim_test::machines world(1, 2, 3);
    world.join({0, 1, 2});
    const actor<account> one = world.run(get_actor<account>("key"));
    world.run(one.call<&account::add>(5));
    world.lose(0);
    world.start(3, sim::comeback::new_id);
    if (has_given_up) {
        CHECK(world.run(error_of(one.call_with<&account::add>({.deadline = 100ms}, 1))) == errc::timed_out);
        world.mesh.sim.run_for(60s);
    }
    auto& first = world.mesh.start(world.client, error_of(one.call<&account::add>(1)));
    if (!has_given_up) CHECK(world.run(error_of(one.call<&account::add>(1))) == errc::actor_lost);
    CHECK(world.mesh.finish(first) == errc::actor_lost);
    CHECK(world.run(one.call<&account::add>(1)) == 1);
}

void serve_first_peer(std::size_t index, peer_config& config) { config.role = index == 0 ? member_role::main : member_role::serve; }

TEST_CASE("a virtual actor that another peer has stopped is not taken for lost", "[sim][actor]") {
    const bool has_main = GENERATE(true, false);
    driven_mesh mesh(1, 5, has_main ? &serve_first_peer : nullptr);
    actor<account> one;
    int key = 0;
    while (!one.where() || one.where() == mesh.id(0) || one.where() == mesh.id(1)) {
        one = mesh.run(0, get_actor<account>(std::to_string(++key)));
        mesh.run(0, one.call<&account::add>(5));
    }
    const actor<account> same = mesh.run(1, get_actor<account>(std::to_string(key)));
    mesh.run(1, same.stop());
    for (std::size_t i = 2; i < mesh.peers.size(); ++i) {
        if (mesh.id(i) == one.where()) mesh.kill(i);
    }
    mesh.sim.run_for(10s);
    if (has_main) CHECK(mesh.run(1, same.call<&account::add>(0)) == 0);  // this leaves no trace of the stop
    CHECK(mesh.run(0, one.call<&account::add>(1)) == 1);
}

TEST_CASE("with one main peer, the handles of a cut-off actor never lead to another of its name", "[sim][actor][names]") {
    driven_mesh mesh(1, 4, &serve_first_peer);
    for (const auto& each : mesh.peers) each->services().get<detail::job_membership>()->follows_main = true;
    const actor<account> cut_off = mesh.run(3, spawn_actor<account>({.target = mesh.id(3), .name = "account"}));
    CHECK(mesh.run(3, cut_off.call<&account::add>(5)) == 5);
    using hosts = std::vector<sim::host_index>;
    const bool has_majority = GENERATE(true, false);
    mesh.sim.net().partition(has_majority ? hosts{0, 1, 2} : hosts{0}, has_majority ? hosts{3} : hosts{1, 2, 3});
    mesh.sim.run_for(40s);  // until the name is free
    const actor<account> second = mesh.run(0, get_or_spawn<account>({.target = mesh.id(0), .name = "account"}));
    CHECK(mesh.run(0, second.call<&account::add>(1)) == 1);
    mesh.sim.net().heal();
    mesh.sim.run_for(60s);
    CHECK(mesh.run(3, error_of(cut_off.call<&account::add>(1))) == errc::actor_lost);
    CHECK(mesh.run(0, second.call<&account::add>(1)) == 2);
}

// The peers of a simulation share these.
int flushed = 0;
bool can_save = true;

struct batcher {
    int batch = 0;
    int snapshot() const { return can_save ? batch : throw std::runtime_error("the disk is full"); }
    static batcher restore(int state) { return {state}; }
    void on_stop() { flushed += std::exchange(batch, 0); }
    void add(int amount) { batch += amount; }
};

TEST_CASE("a snapshot that throws at a move fails the job, and the actor still flushes once", "[sim][actor]") {
    const std::uint32_t replicas = GENERATE(0U, 1U);
    driven_mesh mesh(1, 3, &serve_first_peer);
    flushed = 0;
    const actor<batcher> one = mesh.run(0, spawn_actor<batcher>({.target = mesh.id(1), .restarts = 1, .replicas = replicas}));
    mesh.run(0, one.call<&batcher::add>(7));
    can_save = false;
    bool has_left = false;
    mesh.peers[1]->start_leave([&has_left] { has_left = true; });
    CHECK(mesh.sim.run_until([&] { return has_left; }, 60s));
    mesh.peers[1]->close();
    can_save = true;
    mesh.run(0, one.call<&batcher::add>(1));
    mesh.run(0, one.stop());
    CHECK(flushed == 8);
    CHECK(mesh.peers[0]->services().calls().records().lost.total(false).stops == 1);
}

}  // namespace covey_test_sim_unsaved_state
