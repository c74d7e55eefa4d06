// What a check says beyond pass or fail.
#include <covey/covey.hpp>
#include <covey/sim.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_simulate_reports {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;

peer_id id_of(const peer& self, const std::string& name) {
    for (const member& each : self.members()) {
        if (each.name() == name) return each.id();
    }
    return self.id();
}

peer_id where(context& about, int /*input*/, int /*shared*/) { return about.self(); }

std::size_t peers_used = 0;

task<void> map_short_calls() {
    const std::vector<int> inputs(100);
    const std::vector<peer_id> all = co_await map(inputs, fn<where>, 2);
    peers_used = std::set<peer_id>(all.begin(), all.end()).size();
}

TEST_CASE("calls take time, so they spread and faults hit them", "[simulate]") {
    const sim::check_result result = sim::check([](peer&) { return map_short_calls(); }, {.seeds = 10, .faults = {.kills = 1}});
    REQUIRE(result);
    CHECK(peers_used == 4);
    CHECK((result.hits >= 5 && result.hits <= result.faults_in_all));
    CHECK(result.warnings.empty());
}

task<void> stay_here() {
    for (int i = 0; i < 10; ++i) co_await schedule_after(1ms);
}

TEST_CASE("a check whose faults hit nothing warns", "[simulate]") {
    sim::check_options options{.seeds = 5, .faults = {.kills = 1}};
    const sim::check_result idle = sim::check([](peer&) { return stay_here(); }, options);
    CHECK((idle && idle.faults_in_all != 0 && idle.hits == 0));
    CHECK_THAT(idle.warnings.at(0), Contains("no fault has hit"));
    options.apply("aim=voter");
    CHECK_THAT(sim::check([](peer&) { return stay_here(); }, options).warnings.at(0), Contains("had the role"));
    CHECK_THROWS_WITH(options.apply("aim=leader"), Contains("aim must be"));
}

struct cell {
    int value = 0;
    int add() { return ++value; }
};

/// Its restarts meet no documented limit, which would tell failures of one cause apart.
struct stateless {
    static constexpr bool keeps_own_state = true;
};

/// Fails if it has lost peer-1, which has the actor, or peer-2, which is its voter.
task<int> need_two_peers(peer* self) {
    const std::vector<peer_id> voters{id_of(*self, "peer-2")};
    const actor_options options{.target = id_of(*self, "peer-1"), .name = "cell", .voters = voters};
    try {
        co_await timeout(spawn_actor<stateless>(options), 5s);
    } catch (const error&) {
        co_return 0;
    }
    for (int i = 0; i < 200; ++i) co_await schedule_after(10ms);
    co_await schedule_after(30s);
    if (id_of(*self, "peer-1") == self->id()) co_return 1;
    co_return id_of(*self, "peer-2") == self->id() ? 2 : 0;
}

TEST_CASE("faults are aimed at a role, and failures are grouped by cause", "[simulate]") {
    const auto causes_with = [](const std::string& settings) {
        sim::check_options options{.checks_leaks = false};
        options.apply("kills=1,keeps_going=1," + settings);
        const sim::check_result result = sim::check([](peer& self) { return need_two_peers(&self); }, options);
        std::set<std::string> causes;
        for (const sim::failure_group& each : result.groups) {
            CHECK(causes.insert(each.cause).second);
            options.replay = each.replay;
            CHECK_THAT(sim::check([](peer& self) { return need_two_peers(&self); }, options).report, Contains(each.cause));
        }
        return causes;
    };
    CHECK(causes_with("seeds=5,aim=owner") == std::set<std::string>{"the job returns 1"});
    CHECK(causes_with("seeds=5,aim=voter") == std::set<std::string>{"the job returns 2"});
    CHECK(causes_with("seeds=15").size() == 2);
}

task<void> call_fragile_actor(peer* self) {
    const actor<cell> one = co_await spawn_actor<cell>(on(id_of(*self, "peer-1")));
    for (int i = 0; i < 20; ++i) co_await one.call<&cell::add>();
}

TEST_CASE("a report names the documented limit that a job has met", "[simulate]") {
    const sim::check_result result = sim::check([](peer& self) { return call_fragile_actor(&self); }, {.faults = {.kills = 1}});
    CHECK_THAT(result.report, Contains("documented limit") && Contains("without restarts"));
}

int nothing() { return 0; }

task<void> poll_after_a_loss(peer* self) {
    for (int i = 0; i < 10; ++i) co_await schedule_after(1ms);
    co_await schedule_after(15s);
    const std::vector<member> left = self->members();
    for (int i = 0; left.size() == 3 && i < 12'000; ++i) co_await remote(on(left.back().id()), fn<nothing>);
}

TEST_CASE("a storm of messages is reported", "[simulate]") {
    sim::check_options options{.seeds = 1, .faults = {.kills = 1}, .checks_reproducibility = false};
    const sim::check_result result = sim::check([](peer& self) { return poll_after_a_loss(&self); }, options);
    CHECK_THAT(result.warnings.at(0), Contains("a storm of") && Contains("faults=kill"));
}

task<int> count_members_after_partition(peer* self) {
    for (int i = 0; i < 150; ++i) co_await schedule_after(1s);
    co_return self->members().size() == 4 ? 0 : 1;
}

TEST_CASE("without a launcher, a worker that has lost the main peer does not return", "[simulate]") {
    sim::check_options options{.replay = "seed=1,faults=partition:8@10:80000ms"};
    CHECK(sim::check([](peer& self) { return count_members_after_partition(&self); }, options));
    options.apply("has_launcher=0");
    CHECK(sim::check([](peer& self) { return count_members_after_partition(&self); }, options).outcome == sim::verdict::failed);
}

}  // namespace covey_test_simulate_reports
