// A job that is paused at a random moment, with calls, objects, actors and a group in use.
#include <covey/actor/lease.hpp>
#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/object/remote_object.hpp>

#include "started.hpp"
#include "support.hpp"

#include <catch2/catch.hpp>

namespace covey_test_sim_pauses {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::started;

constexpr std::size_t peer_count = 4;
constexpr int rounds = 20;

struct tally {
    int value = 0;
    int add() { return ++value; }
};

task<int> slow_echo(int value) {
    co_await schedule_after(200ms);
    co_return value;
}

std::vector<int> filled(int value) { return std::vector<int>(100, value); }

/// Returns the number of correct rounds. Nothing has replicas, so a restart would show.
task<int> use_everything(std::vector<peer_id> ids, std::size_t rank) {
    const peer_id next = ids[(rank + 1) % ids.size()];
    const std::string name = "leased" + std::to_string(rank);
    // Only the main peer votes on some leases.
    const actor_options leased{.target = next, .name = name, .voters = std::span(ids).first(rank % 2 == 0 ? 1 : 3)};
    std::vector<actor<tally>> actors;
    const std::array<actor_options, 3> kinds{actor_options{.target = next}, actor_options{.target = next, .restarts = 1}, leased};
    for (const actor_options& options : kinds) {
        actor<tally> made = co_await spawn_actor<tally>(options);
        actors.push_back(std::move(made));
    }
    const auto data = co_await remote_object(on(next), fn<filled>, 7);
    const cpu_group group = co_await cpu_group::join("all", ids.size());
    int correct = 0;
    for (int round = 1; round <= rounds; ++round) {
        std::vector<int> total(1, 0);
        total[0] = co_await remote(on(next, {.deadline = 3s}), fn<slow_echo>, round);
        for (const actor<tally>& each : actors) {
            const int value = co_await each.call<&tally::add>();
            total[0] += value;
        }
        co_await group.all_reduce(total, sum);
        correct += total[0] == 4 * round * static_cast<int>(ids.size());
    }
    const auto view = co_await data.get();
    co_return view->back() == 7 ? correct : 0;
}

TEST_CASE("a paused job resumes with its peers, calls, objects, actors and groups", "[sim][pause]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 8 : 24, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        sim::simulation sim(seed);
        auto peers = sim_test::start_mesh(sim, peer_count, seed % 4 < 2 ? mesh::profile::local() : mesh::profile::lan());
        std::vector<peer_id> ids(peer_count);
        for (std::size_t i = 0; i < peer_count; ++i) ids[i] = peers[i]->id();
        std::vector<std::unique_ptr<started<int>>> work(peer_count);
        for (std::size_t i = 0; i < peer_count; ++i) work[i] = std::make_unique<started<int>>(*peers[i], use_everything(ids, i));

        sim.run_for(std::chrono::microseconds(random.below(seed % 3 == 0 ? 3'000 : 4'000'000)));  // some during the handshakes
        sim.suspend(sim.at(0), 90s);
        for (sim::host_index i = 1; i < peer_count; ++i) {
            sim.run_for(std::chrono::milliseconds(random.below(60)));
            if (seed % 2 == 0) {
                sim.suspend(sim.at(i), 90s);
            } else {
                sim.at(i).hold_clock(90s);
            }
        }

        for (const auto& each : work) {
            REQUIRE(sim.run_until([&] { return each->done(); }, 200s));
            CHECK(each->result() == rounds);
        }
        for (const auto& each : peers) {
            CHECK(each->members().size() == peer_count);
            CHECK(each->members().front().epoch() == 1);
        }
        sim_test::end_mesh(sim, peers, work);
    });
}

TEST_CASE("a worker that is paused alone loses its membership and its lease, and rejoins", "[sim][pause]") {
    sim::simulation sim(1);
    auto peers = sim_test::start_mesh(sim, peer_count);
    const std::vector<peer_id> voters{peers[0]->id(), peers[1]->id(), peers[2]->id()};
    const auto acquire = [&](std::size_t who) {
        started<lease> attempt(*peers[who], hold_lease("leader", voters));
        REQUIRE(sim.run_until([&] { return attempt.done(); }, 20s));
        return attempt.result();
    };
    const lease first = acquire(3);
    const bool is_resumable = GENERATE(false, true);
    if (is_resumable) detail::resumable_lease::enable(first);
    const auto may_act = [&] { return first.is_held() && !detail::resumable_lease::has_lapsed(first); };
    REQUIRE(may_act());

    sim.suspend(sim.at(3), 60s);
    CHECK(acquire(0).token() > first.token());
    CHECK_FALSE(sim.run_until(may_act, 30s));
    CHECK(peers[0]->members().size() == peer_count - 1);
    CHECK_FALSE(sim.run_until(may_act, 60s));
    CHECK_FALSE(first.is_held());
    for (std::size_t i = 0; i < peer_count; ++i) {
        CHECK(peers[i]->members().size() == peer_count);
        CHECK(peers[i]->members().front().epoch() == (i == 3 ? 2U : 1U));
    }
    sim_test::end_mesh(sim, peers);
}

}  // namespace covey_test_sim_pauses
