// Many peers on one host: they start without a link for each pair, and overload kills none of them.
#include "harness.hpp"

#include <catch2/catch.hpp>

#include <cstddef>
#include <cstdint>

namespace covey_test_mesh_overload {

using namespace mesh_test;

/// Runs while all peers that are awake find their host overloaded, as their drivers would.
void run_overloaded(network& net, duration length) {
    for (const time_point end = net.now + length; net.now < end; net.run_for(100ms)) {
        for (const auto& each : net.nodes) {
            if (each->running && !each->paused) each->m->on_overload(net.now);
        }
    }
}

network settled(std::uint64_t seed) {
    network net(seed);
    net.add_many(12);
    net.run_for(10s);
    REQUIRE(net.converged());
    return net;
}

TEST_CASE("a peer that gets no CPU on an overloaded host stays a member", "[mesh][overload]") {
    for (std::uint64_t seed = 1; seed <= 5; ++seed) {
        network net = settled(seed);
        const bool is_long = seed % 2 == 0;
        net.pause(5);
        run_overloaded(net, is_long ? 50s : 15s);
        CHECK((net.count(what::suspected) != 0) == is_long);
        net.resume(5);
        net.run_for(10s);
        CHECK(net.count(what::dead) == 0);
        CHECK(net.everywhere(5, member_state::alive));
    }
}

TEST_CASE("overload delays the death of a silent peer only within a bound", "[mesh][overload]") {
    network net = settled(1);
    net.pause(5);
    SECTION("while it lasts") { run_overloaded(net, machine::max_slow_probe + machine::max_slow_suspicion + 10s); }
    SECTION("once it has ended") {
        run_overloaded(net, 10s);
        net.run_for(8s);
    }
    CHECK(net.everywhere(5, member_state::dead));
}

TEST_CASE("overload does not delay the death of a process whose port is closed", "[mesh][overload]") {
    network net = settled(1);
    net.kill(5);
    net[0].report_connection_refused(net.now, net.id(5));
    net.settle(0);
    run_overloaded(net, 1s);
    CHECK(net.everywhere(5, member_state::dead));
}

TEST_CASE("overload does not delay the death of a peer on another host", "[mesh][overload]") {
    network net = settled(1);
    net.describe = [](member_info& info) { info.address = endpoint::v4(10, 0, 0, 2, 7400); };
    const std::size_t distant = net.add({0});
    net.run_for(10s);
    net.kill(distant);
    run_overloaded(net, 8s);
    CHECK(net.everywhere(distant, member_state::dead));
}

TEST_CASE("a newcomer gets the whole table from a seed on its host", "[mesh][overload]") {
    network net(1);
    net.add_many(100);
    net.run_for(30s);
    REQUIRE(net.converged());
    const std::size_t newcomer = net.add({0});
    net.run_for(20ms);
    CHECK(net[newcomer].live_count() == 101);
    CHECK(net[newcomer].stats().exchanges_opened == 1);
}

}  // namespace covey_test_mesh_overload
