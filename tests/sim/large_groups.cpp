// Groups that form and spread their news along trees.
#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace covey_test_sim_large_groups {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::started;

constexpr std::size_t size = 40;

task<std::size_t> count_ranks(const cpu_group* group) {
    std::vector<std::size_t> one{1};
    co_await group->all_reduce(one, sum);
    co_return one[0];
}

task<std::size_t> join_and_count(std::size_t ranks, duration stay) {
    const cpu_group group = co_await cpu_group::join("large", ranks, 60s);
    const std::size_t count = co_await count_ranks(&group);
    co_await schedule_after(stay);
    co_return count;
}

/// Waits for a message that never comes, until the group breaks or the sender has left. Returns the size of the next epoch.
task<std::size_t> outlast(std::size_t leavers, bool* has_joined) {
    cpu_group group = co_await cpu_group::join("large", size, 60s);
    *has_joined = true;
    if (group.rank() < leavers) co_return 0;
    try {
        std::vector<int> message(1);
        co_await group.receive(message, group.rank() == 0 ? 1 : 0);
    } catch (const error& e) {
        if (e.code() != errc::group_broken) throw;
    }
    group = co_await group.again(60s);
    co_return co_await count_ranks(&group);
}

using runs = std::vector<started<std::size_t>*>;

TEST_CASE("a large group forms, reduces and ends with log n links at each rank", "[sim][group]") {
    driven_mesh mesh(1, size);
    mesh.sim.run_for(40s);  // the links of joining close
    std::vector<std::size_t> before;
    runs all;
    for (std::size_t i = 0; i < size; ++i) {
        before.push_back(mesh.peers[i]->link_statistics().links);
        all.push_back(&mesh.start(i, join_and_count(size, std::chrono::milliseconds(i * 37 % 300))));
    }
    for (started<std::size_t>* each : all) CHECK(mesh.finish(*each) == size);
    mesh.sim.run_for(2s);
    // Two partners for each power of two, and a few links of the membership.
    for (std::size_t i = 0; i < size; ++i) CHECK(mesh.peers[i]->link_statistics().links <= before[i] + 12 + 4);
}

TEST_CASE("a large group forms although members that relay its ranks die", "[sim][group]") {
    for (std::uint64_t seed = 1; seed <= 3; ++seed) {
        CAPTURE(seed);
        driven_mesh mesh(seed, size);
        constexpr std::size_t ranks = size / 2;
        runs all;
        for (std::size_t i = 0; i + 1 < ranks; ++i) all.push_back(&mesh.start(i, join_and_count(ranks, {})));
        mesh.sim.run_for(100ms);
        for (std::size_t i = ranks; i < size; i += 3) mesh.kill(i);
        mesh.sim.run_for(100ms);
        all.push_back(&mesh.start(ranks - 1, join_and_count(ranks, {})));
        for (started<std::size_t>* each : all) CHECK(mesh.finish(*each) == ranks);
    }
}

TEST_CASE("all ranks of a large group learn of deaths and departures", "[sim][group]") {
    const auto [leavers, killed] = GENERATE(table<std::size_t, std::size_t>({{0, 1}, {0, 3}, {1, 0}, {15, 0}}));
    CAPTURE(leavers, killed);
    driven_mesh mesh(leavers + killed, size);
    bool has_joined[size] = {};
    runs all;
    for (std::size_t i = 0; i < size; ++i) all.push_back(&mesh.start(i, outlast(leavers, &has_joined[i])));
    REQUIRE(mesh.sim.run_until([&] { return std::ranges::count(has_joined, true) == size; }, 60s));
    for (std::size_t i = 0; i < killed; ++i) mesh.kill(size - 1 - i);
    std::size_t survivors = 0;
    for (std::size_t i = 0; i < size - killed; ++i) survivors += mesh.finish(*all[i]) == size - leavers - killed ? 1U : 0U;
    CHECK(survivors == size - leavers - killed);
}

task<std::string> failure_to_join() {
    try {
        co_await cpu_group::join("large", size, 5s);
    } catch (const error& e) {
        co_return e.what();
    }
    co_return "";
}

TEST_CASE("a large group that cannot form says how far it came", "[sim][group]") {
    driven_mesh mesh(1, size);
    std::vector<started<std::string>*> all(30);
    for (std::size_t i = 0; i < all.size(); ++i) all[i] = &mesh.start(i, failure_to_join());
    for (started<std::string>* each : all) CHECK_THAT(mesh.finish(*each), Catch::Contains("30 ranks joined, expected 40"));
}

}  // namespace covey_test_sim_large_groups
