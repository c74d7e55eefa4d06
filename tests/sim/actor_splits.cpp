// A replicated actor with split_policy::end whose peer is cut off during a call.
#include <covey/actor/names.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <vector>

namespace covey_test_sim_actor_splits {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::error_of;

struct total {
    int value = 0;
    int add(int n) { return value += n; }
};

TEST_CASE("calls fail on the minority side and continue on the majority side", "[sim][actor][names]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 2 : 8, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        const std::size_t size = seed % 2 == 0 ? 3 : 5;
        const std::size_t last = size - 1;
        sim_test::driven_mesh mesh(seed, size);
        actor_options options{.target = mesh.id(0), .name = "total", .replicas = 2, .on_split = split_policy::end};
        const actor<total> in_minority = mesh.run(0, spawn_actor<total>(options));
        const actor<total> in_majority = mesh.run(last, find<total>("total")).value();
        CHECK(mesh.run(0, in_minority.call<&total::add>(1)) == 1);

        std::vector<sim::host_index> minority, majority;
        for (std::size_t i = 0; i < size; ++i) (i < size / 2 ? minority : majority).push_back(static_cast<sim::host_index>(i));
        mesh.sim.net().partition(minority, majority);
        CHECK(mesh.run(0, error_of(in_minority.call<&total::add>(100))) == errc::actor_lost);
        CHECK(mesh.run(last, in_majority.call<&total::add>(1)) == 2);
        options.name = "refused";
        CHECK(mesh.run(0, error_of(spawn_actor<total>(options))) == errc::actor_lost);

        mesh.sim.net().heal();
        mesh.sim.run_for(40s);
        CHECK(mesh.run(0, in_minority.call<&total::add>(1)) == 3);
        CHECK_FALSE(mesh.run(0, find<total>("refused")));
    });
}

}  // namespace covey_test_sim_actor_splits
