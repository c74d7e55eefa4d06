// Replicated actors in a partition of a mesh without a single main peer.
#include <covey/actor/names.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <string>
#include <utility>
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

/// The actor and its keepers are on peers 3 to 6, which are then cut off from the voters.
TEST_CASE("get_or_spawn continues from the voters' state if it finds no trace of the name", "[sim][actor][voters]") {
    sim_test::driven_mesh mesh(GENERATE(1U, 2U), 7);
    const std::vector<peer_id> voters{mesh.id(0), mesh.id(1), mesh.id(2)};
    const auto is_voter = [&voters](peer_id id) { return std::ranges::count(voters, id) != 0; };
    actor_options options{.target = mesh.id(3), .replicas = 1, .voters = voters};
    actor<total> first;
    for (int attempt = 0; !first; ++attempt) {
        options.name = std::to_string(attempt);
        first = mesh.run(0, spawn_actor<total>(options));
        if (std::ranges::any_of(mesh.run(0, names_at(mesh.id(3))).at(0).keepers, is_voter)) mesh.run(0, std::exchange(first, {}).stop());
    }
    mesh.run(0, first.call<&total::add>(1));
    const std::vector<sim::host_index> near{0, 1, 2}, far{3, 4, 5, 6};
    mesh.sim.net().partition(near, far);
    REQUIRE(mesh.sim.run_until([&] { return mesh.peers[0]->members().size() == near.size(); }, 60s));

    options.target = mesh.id(0);
    const actor<total> second = mesh.run(0, get_or_spawn<total>(options));
    CHECK(mesh.run(0, second.call<&total::add>(2)) == 3);
    mesh.sim.run_for(80s);
    mesh.sim.net().heal();
    mesh.sim.run_for(70s);
    CHECK(mesh.run(0, first.call<&total::add>(0)) == 3);
    mesh.run(0, second.stop());
    const actor<total> third = mesh.run(0, get_or_spawn<total>(options));
    CHECK(mesh.run(0, third.call<&total::add>(0)) == 0);
}

}  // namespace covey_test_sim_actor_splits
