// The load that a peer tells the other members.
#include <covey/covey.hpp>

#include <sim/driven_mesh.hpp>

#include <catch2/catch.hpp>

namespace covey_test_sim_member_load {

using namespace covey;
using namespace std::chrono_literals;

task<void> pause_for_a_minute() { co_await schedule_after(60s); }

TEST_CASE("a peer's load counts its calls, but not the background tasks of its services", "[sim][peers]") {
    sim_test::driven_mesh mesh(1, 2);
    const auto load_after_gossip = [&mesh] {
        mesh.sim.run_for(10s);
        return mesh.peers[0]->find(mesh.id(1)).value().load().cores;
    };
    mesh.peers[1]->services().spawn(pause_for_a_minute());
    CHECK(load_after_gossip() == 0);
    auto& call = mesh.start(0, remote(on(mesh.id(1)), fn<pause_for_a_minute>));
    CHECK(load_after_gossip() == 15);
    mesh.finish(call);
}

}  // namespace covey_test_sim_member_load
