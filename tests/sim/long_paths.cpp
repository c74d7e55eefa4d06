// Windows and batches between peers that are milliseconds apart, in virtual time.
#include <covey/call/on_every.hpp>
#include <covey/group/cpu_group.hpp>

#include "support.hpp"

#include <catch2/catch.hpp>
#include <support/map_simulation.hpp>

#include <bit>

namespace covey_test_sim_long_paths {

using namespace covey;
using namespace std::chrono_literals;
using covey_test::map_simulation;

/// Its links have the round trip from their handshake on.
struct distant_mesh : map_simulation {
    distant_mesh(std::size_t size, duration round_trip) : map_simulation(0) {
        sim.net().set_faults({.delay_min = round_trip / 2, .delay_mean = round_trip / 2});
        grow_to(size);
    }
    template <class T>
    std::pair<T, duration> timed(task<T> work) {
        const time_point began = sim.now();
        T result = start(std::move(work)).finish();
        return {std::move(result), sim.now() - began};
    }
};

std::size_t produced = 0, consumed = 0, max_ahead = 0;

stream<std::uint32_t> count_to(std::uint32_t count) {
    for (std::uint32_t i = 0; i < count; ++i) {
        max_ahead = std::max(max_ahead, ++produced - consumed);
        co_yield i;
    }
}

task<std::size_t> count_in_order(stream<std::uint32_t> items, duration pause) {
    for (auto item = co_await items.next(); item && *item == consumed; item = co_await items.next()) {
        if (pause != duration::zero()) co_await schedule_after(pause);
        ++consumed;
    }
    co_return consumed;
}

task<std::size_t> read_stream(peer_id other, bool is_argument, std::uint32_t count, duration pause) {
    produced = consumed = max_ahead = 0;
    if (is_argument) co_return co_await remote(on(other), fn<count_in_order>, count_to(count), pause);
    co_return co_await count_in_order(remote(on(other), fn<count_to>, count), pause);
}

TEST_CASE("a stream's window grows on a long path, for a fast reader only", "[path]") {
    const bool is_argument = GENERATE(false, true);
    distant_mesh mesh(2, 20ms);
    const auto [count, took] = mesh.timed(read_stream(mesh.peers[1]->id(), is_argument, 20'000, {}));
    CHECK(count == 20'000);
    CHECK(took < 30 * 20ms);  // the first window would need 312 round trips
    CHECK(mesh.timed(read_stream(mesh.peers[1]->id(), is_argument, 500, 5ms)).first == 500);
    CHECK(max_ahead <= detail::stream_credit::items_usual + 1);
}

TEST_CASE("a stream's window keeps its size on a short path", "[path]") {
    distant_mesh mesh(2, 100us);
    CHECK(mesh.timed(read_stream(mesh.peers[1]->id(), false, 5000, {})).first == 5000);
    CHECK(max_ahead <= detail::stream_credit::items_usual + 1);
}

TEST_CASE("a map of short calls keeps distant peers busy", "[path]") {
    const auto [peers, round_trip, min_share] =
        GENERATE(table<std::uint32_t, duration, double>({{2, 1ms, 0.97}, {2, 20ms, 0.85}, {4, 20ms, 0.75}, {34, 20ms, 0.7}}));
    CAPTURE(peers, round_trip.count());
    distant_mesh mesh(peers, round_trip);
    CHECK(mesh.utilization(peers * (peers < 32 ? 2000 : 600)) >= min_share);
}

/// Returns the sum, and how long ten of them took.
task<std::pair<float, duration>> reduce_ten_times(std::size_t ranks) {
    const task_context& here = co_await get_context();
    const cpu_group group = co_await cpu_group::join("distant", ranks);
    co_await group.barrier();
    const time_point began = here.scheduler->now();
    std::array<float, 1> value{};
    for (int i = 0; i < 10; ++i) {
        value[0] = 1.0F / static_cast<float>(3 + group.rank());
        co_await group.all_reduce(value, sum);
    }
    co_return std::pair(value[0], here.scheduler->now() - began);
}

TEST_CASE("a small all_reduce on a long path takes one crossing, and gives all ranks the same bits", "[path]") {
    const std::size_t ranks = GENERATE(3U, 4U, 7U);
    distant_mesh mesh(ranks, 20ms);
    const auto results = mesh.start(on_every(mesh.peers[0]->members(), fn<reduce_ten_times>, ranks)).finish();
    double expected = 0;
    for (std::size_t rank = 0; rank < ranks; ++rank) expected += 1.0 / static_cast<double>(3 + rank);
    CHECK(results.front().value().first == Approx(expected));
    for (const auto& each : results) {
        CHECK(std::bit_cast<std::uint32_t>(each.value().first) == std::bit_cast<std::uint32_t>(results.front().value().first));
        CHECK(each.value().second < 15 * 10ms);  // two rounds each would take 20 crossings
    }
}

bool has_first_left = false;

/// The first peer's rank leaves after one operation, and the others go on between themselves. Returns what it has received.
task<int> exchange_after_departure(peer_id first) {
    const task_context& here = co_await get_context();
    std::array<int, 1> value{1};
    {
        const cpu_group group = co_await cpu_group::join("departure", 3);
        std::array<int, 1> leaver{here.peer->id() == first ? static_cast<int>(group.rank()) : 0};
        co_await schedule_after(100ms);
        co_await group.all_reduce(leaver, sum);
        if (here.peer->id() != first) {
            co_await schedule_after(5s);
            const std::size_t other = 3 - group.rank() - static_cast<std::size_t>(leaver[0]);
            if (group.rank() < other) {
                co_await group.send(value, other);
            } else {
                value[0] = 0;
                co_await group.receive(value, other);
            }
            co_return value[0];
        }
    }
    has_first_left = true;
    co_return 0;
}

TEST_CASE("a rank that is killed just after it has left does not break its group", "[path]") {
    const sim_test::leaks_allowed leaks;
    distant_mesh mesh(3, 100us);
    has_first_left = false;
    auto& results = mesh.start(on_every(mesh.peers[0]->members(), fn<exchange_after_departure>, mesh.peers[2]->id()));
    REQUIRE(mesh.sim.run_until([] { return has_first_left; }, 60s));
    mesh.sim.run_for(1ms);
    mesh.sim.kill(mesh.sim.at(2));
    mesh.peers[2]->close();
    int sum = 0;
    for (const auto& each : results.finish()) sum += each.value();
    CHECK(sum == 2);
}

}  // namespace covey_test_sim_long_paths
