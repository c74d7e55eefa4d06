// Copies are on different hosts, and a warning and a metric say when they are not or when state is lost.
#include <covey/actor/lease.hpp>
#include <covey/actor/names.hpp>
#include <covey/call/detail/host_spread.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/metrics.hpp>
#include <covey/object/object.hpp>

#include "machines.hpp"

#include <catch2/catch.hpp>

#include <map>
#include <set>
#include <string>
#include <vector>

namespace covey_test_sim_replica_hosts {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::machines;

struct account {
    int balance = 0;
    int add(int n) { return balance += n; }
};
struct shelf {
    object<int> item;
    task<void> store(int value) { item = co_await put(value); }
    task<int> read() const {
        const auto view = co_await item.get();
        co_return *view;
    }
};

task<object<int>> put_replicated(unsigned replicas) { co_return co_await put(7, {.replicas = replicas}); }
task<int> read_object(object<int> from) {
    const auto view = co_await from.get();
    co_return *view;
}
task<object<std::vector<object<int>>>> put_nested() {
    std::vector<object<int>> inner(1);
    inner[0] = co_await put_replicated(1);
    co_return co_await put(inner, {.replicas = 1});
}
task<int> read_nested(object<std::vector<object<int>>> from) {
    const auto view = co_await from.get();
    co_return co_await read_object(view->front());
}

double series(const std::string& name, const metrics::label_set& labels = {}) {
    const metrics::snapshot all = metrics::collect();
    for (const metrics::family& family : all.families) {
        for (const auto& sample : family.samples) {
            if (family.name == name && sample.labels == labels) return sample.value;
        }
    }
    return 0;
}
double under_replicated(const char* kind) { return series("covey_under_replicated", {{"kind", kind}}); }

/// Runs the simulation, and counts the log lines that contain the text.
int count_lines(machines& world, duration span, const std::string& text) {
    sim::simulation& sim = world.mesh.sim;
    int count = 0;
    std::uint64_t seen = sim.trace().count();
    const auto read_new = [&] {
        const std::uint64_t now = sim.trace().count();
        if (sim.trace().tail(now - std::exchange(seen, now)).find(text) != std::string::npos) ++count;
        return false;
    };
    sim.run_until(read_new, span);
    return count;
}

TEST_CASE("peers are spread over hosts as by sorting on their turn at the host", "[sim][actor]") {
    random_source random(1);
    for (int round = 0; round < 500; ++round) {
        std::vector<detail::located_peer> peers(random.below(12));
        for (std::size_t i = 0; i < peers.size(); ++i) peers[i] = {{i + 1}, random.below(4), random.next()};
        std::vector<detail::located_peer> by_rank = peers;
        std::ranges::sort(by_rank, {}, &detail::located_peer::rank);
        std::map<std::uint64_t, int> turns;
        std::map<std::pair<int, std::uint64_t>, detail::located_peer> sorted;
        for (const detail::located_peer& each : by_rank) sorted[{turns[each.host]++, each.rank}] = each;
        const std::size_t count = random.below(14);
        std::vector<detail::located_peer> expected;
        for (const auto& [key, each] : sorted) {
            if (expected.size() < count) expected.push_back(each);
        }
        REQUIRE(detail::spread_over_hosts(peers, count) == expected);
    }
}

TEST_CASE("processes on one simulated machine share its address and its fate", "[sim]") {
    machines world(1, 2, 2);
    world.join({0, 1, 2});
    CHECK(world.mesh.peers[0]->address().address == world.mesh.peers[1]->address().address);
    CHECK(world.mesh.peers[0]->address().address != world.mesh.peers[2]->address().address);
    CHECK(world.mesh.sim.at(world.mesh.peers[1]->address()).index() == 1);
    CHECK_THROWS_AS(world.mesh.sim.at(0).listen(world.mesh.peers[1]->address(), [](std::unique_ptr<stream_socket>) {}), error);
    world.lose(0);
    CHECK(world.mesh.sim.run_until([&] { return world.mesh.peers[2]->members().size() == 2; }, 60s));
}

TEST_CASE("two replicas survive the loss of two of three hosts at once", "[sim][actor][object]") {
    sim_test::run_seeds(3, [](std::uint64_t seed) {
        machines world(seed, 3, 3);
        world.join({0, 1, 2, 3, 4, 5, 6, 7, 8});
        const actor<account> a = world.run(spawn_actor<account>({.target = world.mesh.id(0), .replicas = 2}));
        const object<int> stored = world.run(remote(on(world.mesh.id(0)), fn<put_replicated>, 2U));
        world.run(a.call<&account::add>(5));
        world.lose(0);
        world.lose(1 + static_cast<sim::host_index>(seed % 2));
        CHECK(world.run(a.call<&account::add>(1)) == 6);
        CHECK(world.run(read_object(stored)) == 7);
    });
}

TEST_CASE("copies follow the hosts through their complete replacement", "[sim][actor][object]") {
    const bool is_graceful = GENERATE(false, true);
    sim_test::run_seeds(2, [is_graceful](std::uint64_t seed) {
        machines world(seed, 5, 2);
        world.join({0, 1});
        const actor<shelf> a = world.run(spawn_actor<shelf>({.target = world.mesh.id(0), .restarts = 10, .replicas = 1}));
        world.run(a.call<&shelf::store>(9));
        const auto nested = world.run(remote(on(world.mesh.id(1)), fn<put_nested>));
        for (sim::host_index old = 0; old < 4; ++old) {
            world.join({2 * old + 2, 2 * old + 3});
            if (is_graceful) {
                world.leave(2 * old);
                world.leave_now(2 * old + 1);
            } else {
                world.mesh.sim.run_for(10s);
                world.lose(old);
            }
            world.mesh.sim.run_for(45s);
        }
        CHECK(world.run(a.call<&shelf::read>()) == 9);
        CHECK(world.run(read_nested(nested)) == 7);
    });
}

TEST_CASE("a host can be lost at the moment at which the other copy's peer has left", "[sim][actor][object]") {
    sim_test::run_seeds(4, [](std::uint64_t seed) {
        machines world(seed, 3, 3);
        world.join({0, 1, 2, 3});
        const actor<account> a = world.run(spawn_actor<account>({.target = world.mesh.id(0), .replicas = 1}));
        const object<int> stored = world.run(remote(on(world.mesh.id(0)), fn<put_replicated>, 1U));
        world.run(a.call<&account::add>(5));
        world.join({6});
        world.leave_now(3);
        world.lose(0);
        CHECK(world.run(a.call<&account::add>(1)) == 6);
        CHECK(world.run(read_object(stored)) == 7);
    });
}

TEST_CASE("copies on one host are reported until another host joins", "[sim][actor][object]") {
    const bool warns = GENERATE(true, false);
    const double actors = under_replicated("actor"), objects = under_replicated("object");
    machines world(1, 2, 3);
    world.join({0, 1, 2});
    const actor<account> a = world.run(spawn_actor<account>({.target = world.mesh.id(0), .replicas = 1, .warns_of_few_hosts = warns}));
    CHECK(count_lines(world, 10s, "the replicas of 1 actor are on too few hosts") == (warns ? 1 : 0));
    const object<int> stored = world.mesh.run(0, put(7, {.replicas = 1, .warns_of_few_hosts = warns}));
    CHECK(count_lines(world, 10s, "the replicas of 1 object are on too few hosts") == (warns ? 1 : 0));
    CHECK(under_replicated("actor") == actors + 1);
    CHECK(under_replicated("object") == objects + 1);
    world.join({3});
    CHECK(count_lines(world, 10s, "too few hosts") == 0);
    CHECK(under_replicated("actor") == actors);
    CHECK(under_replicated("object") == objects);
}

TEST_CASE("a lease whose majority is on one host is reported", "[sim][actor]") {
    const double before = under_replicated("lease");
    machines world(1, 3, 2);
    world.join({0, 1, 2, 4});
    const std::vector<peer_id> spread{world.mesh.id(0), world.mesh.id(2), world.mesh.id(4)};
    const std::vector<peer_id> crowded{world.mesh.id(0), world.mesh.id(1), world.mesh.id(2)};
    const lease safe = world.run(hold_lease("safe", spread));
    CHECK(under_replicated("lease") == before);
    auto& holding = world.mesh.start(world.client, hold_lease("crowded", crowded));
    CHECK(count_lines(world, 1s, "has 2 of its 3 voters on one host") == 1);
    {
        const lease held = holding.result();
        CHECK(under_replicated("lease") == before + 1);
    }
    world.mesh.sim.run_for(10s);
    CHECK(under_replicated("lease") == before);
}

TEST_CASE("an actor that starts again without its state says so", "[sim][actor]") {
    const bool is_virtual = GENERATE(true, false);
    const double before = series("covey_actor_state_lost_total");
    machines world(1, 2, 3);
    world.join({0, 1, 2});
    if (!is_virtual) world.join({3});
    const actor_options restartable{.target = world.mesh.id(0), .restarts = 1};
    const actor<account> a = is_virtual ? world.run(get_actor<account>("key")) : world.run(spawn_actor<account>(restartable));
    world.run(a.call<&account::add>(5));
    world.lose(0);
    world.start(3, sim::comeback::new_id);
    auto& calling = world.mesh.start(world.client, a.call<&account::add>(1));
    CHECK(count_lines(world, 40s, "has lost state") == 1);
    if (is_virtual) {
        CHECK_THROWS_WITH(world.mesh.finish(calling), Catch::Contains("has started again without its state"));
        CHECK(world.run(a.call<&account::add>(1)) == 1);
    } else {
        CHECK(world.mesh.finish(calling) == 1);
    }
    CHECK(series("covey_actor_state_lost_total") == before + 1);
}

/// Its state cannot be handed off.
struct unsaved_counter {
    int add() { return ++count; }
    int count = 0;

private:
    [[maybe_unused]] bool m_prevents_serialization = true;
};

TEST_CASE("state that a handoff loses is reported unless all peers leave before the next call", "[sim][actor]") {
    const bool all_leave = GENERATE(true, false), is_called = GENERATE(true, false);
    const double before = series("covey_actor_state_lost_total");
    machines world(1, 2, 3);
    world.join({0, 1, 2, 3});
    const actor_options restartable{.target = world.mesh.id(0), .restarts = 1};
    const actor<unsaved_counter> a = world.run(spawn_actor<unsaved_counter>(restartable));
    world.run(a.call<&unsaved_counter::add>());
    world.leave_now(0);
    if (is_called) {
        CHECK(world.run(a.call<&unsaved_counter::add>()) == 1);
        CHECK(series("covey_actor_state_lost_total") == before + 1);
    } else {
        CHECK(count_lines(world, 1s, "has lost state") == 0);
    }
    if (all_leave) {
        for (const auto& each : world.mesh.peers) {
            if (each != nullptr) each->close();
        }
    }
    world.mesh.sim.run_for(5s);
    CHECK(series("covey_actor_state_lost_total") == before + (all_leave && !is_called ? 0 : 1));
}

TEST_CASE("a virtual actor that was stopped or has moved has lost nothing", "[sim][actor]") {
    const double before = series("covey_actor_state_lost_total");
    machines world(1, 4, 1);
    world.join({0, 1, 2, 3});
    const actor<account> a = world.run(get_actor<account>("key"));
    world.run(a.call<&account::add>(5));
    world.leave_now(world.machine_of(a.where()));
    CHECK(world.run(a.call<&account::add>(1)) == 6);
    const sim::host_index last = world.machine_of(a.where());
    world.run(a.stop());
    world.leave_now(last);
    CHECK(world.run(a.call<&account::add>(1)) == 1);
    CHECK(series("covey_actor_state_lost_total") == before);
}

}  // namespace covey_test_sim_replica_hosts
