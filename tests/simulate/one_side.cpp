// In a job with one main peer, only that peer's side of a partition goes on.
#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/place/team.hpp>

#include <simulate/seeded.hpp>

#include <catch2/catch.hpp>

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace covey_test_simulate_one_side {

using namespace covey;
using namespace std::chrono_literals;

struct tally {
    int count = 0;
    int add() { return ++count; }
};

task<int> count_in_virtual_actors() {
    std::vector<actor<tally>> all;
    for (int i = 0; i < 6; ++i) {
        const std::string key = std::to_string(i);
        const actor<tally> one = co_await get_actor<tally>(key);
        all.push_back(one);
    }
    std::vector<int> last(all.size()), failed(all.size());
    for (int round = 0; round < 20; ++round) {
        for (std::size_t i = 0; i < all.size(); ++i) {
            try {
                const int count = co_await all[i].call<&tally::add>();
                if (count <= last[i] || count > round + 1) co_return 1;
                last[i] = count;
            } catch (const error&) {
                if (++failed[i] > 2) throw;  // a peer that is left alone can take longer than a call waits to declare the others dead
            }
        }
        co_await schedule_after(3s);
    }
    co_return 0;
}

TEST_CASE("the main peer's side keeps its virtual actors, whatever else is cut off or lost", "[actor]") {
    const sim::check_options options{.peers = 6, .faults = {.lost_hosts = 2, .partitions = 2}};
    covey_test::check_seeds(30, [](peer&) { return count_in_virtual_actors(); }, options);
}

std::map<std::uint64_t, std::set<std::vector<peer_id>>> rosters;  // by epoch
int later_epochs = 0;

task<void> go_on_with_survivors(std::size_t ranks) {
    cpu_group group = co_await cpu_group::join("halves", ranks);
    for (int step = 0; step < 40; ++step) {
        bool is_broken = false;
        try {
            co_await group.barrier();
            rosters[group.epoch()].emplace(group.members().begin(), group.members().end());
            co_await schedule_after(1s);
        } catch (const error&) {
            is_broken = true;
        }
        if (is_broken) group = co_await group.again();
    }
}

/// A rank that is no call of the main peer, and so outlasts the links.
task<void> start_rank(std::size_t ranks) { service_host::of(co_await get_context()).spawn(go_on_with_survivors(ranks)); }

task<int> count_second_groups(peer* self) {
    const std::vector<member> members = self->members();
    try {
        co_await on_every(members, fn<start_rank>, members.size());
    } catch (const error&) {
        co_return 0;
    }
    co_await schedule_after(150s);
    int extra = 0;
    for (const auto& [epoch, all] : rosters) extra += static_cast<int>(all.size()) - 1;
    later_epochs += rosters.size() > 1 ? 1 : 0;
    co_return extra;
}

TEST_CASE("again() forms one group, during a partition and after it", "[group]") {
    const sim::check_options options{.faults = {.partitions = 1}, .max_fault_length = 40s, .before_run = [] { rosters.clear(); }};
    covey_test::check_seeds(40, [](peer& self) { return count_second_groups(&self); }, options);
    CHECK(later_epochs > 0);
}

task<int> sum_at_first_rank(team& mine) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    const cpu_group group = co_await mine.join();
    const auto ranks = static_cast<int>(group.size());
    std::vector<int> part(1, (1000 / ranks) + (group.rank() == 0 ? 1000 % ranks : 0));
    co_await group.reduce(part, sum);
    for (int step = 0; step < 30; ++step) co_await schedule_after(10ms);
    co_return part[0];
}

task<int> check_team_result() {
    const int total = co_await run_team({}, fn<sum_at_first_rank>);
    co_return total == 1000 ? 0 : 1;
}

TEST_CASE("a team returns the result of rank 0, whichever rank is lost", "[place][team]") {
    const sim::check_options options{.faults = {.kills = 1, .lost_hosts = 1, .partitions = 1, .leaves = 1}};
    covey_test::check_seeds(60, [](peer&) { return check_team_result(); }, options);
}

task<int> spawn_replicated_mesh() {
    const actor_mesh<tally> all = co_await spawn_mesh<tally>({.replicas = 1}, 8);
    const auto counts = co_await all.call_all<&tally::add>();
    for (const auto& each : counts) {
        if (each.value() != 1) co_return 1;
    }
    co_return 0;
}

TEST_CASE("spawn_mesh replaces a peer that is killed while it constructs restartable actors", "[actor]") {
    covey_test::check_seeds(60, [](peer&) { return spawn_replicated_mesh(); }, {.faults = {.kills = 1}});
}

}  // namespace covey_test_simulate_one_side
