// A team of simulated peers counts while some of them are killed and another one comes: it never goes back behind what was committed.
#include <covey/place/team.hpp>

#include <simulate/seeded.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <cstdint>
#include <vector>

namespace covey_test_simulate_teams {

using namespace covey;
using namespace std::chrono_literals;

constexpr std::uint64_t last_step = 60, steps_between_commits = 5;

struct progress {
    std::uint64_t steps = 0;
    std::vector<std::uint64_t> sizes;  ///< of the epochs that have committed something
};

/// What all ranks together have seen.
struct account {
    std::uint64_t committed = 0;  ///< steps that some rank knows to be
    std::uint64_t most = 0;       ///< steps that any rank has done
    int faults = 0;
};
account seen;

task<progress> count(team& mine) {
    progress now;
    co_await mine.restore(now);
    // Those that have died may have committed more than anybody has heard of.
    if (now.steps < seen.committed || now.steps > seen.most || now.steps % steps_between_commits != 0) ++seen.faults;
    const cpu_group peers = co_await mine.join();
    now.sizes.push_back(peers.size());
    while (now.steps < last_step) {
        std::vector<std::uint64_t> sums{1, now.steps};
        co_await peers.all_reduce(sums, sum);
        if (sums[0] != peers.size() || sums[1] != now.steps * peers.size()) ++seen.faults;
        ++now.steps;
        seen.most = std::max(seen.most, now.steps);
        co_await schedule_after(10ms);
        if (now.steps % steps_between_commits != 0) continue;
        co_await mine.commit(peers, now);
        seen.committed = std::max(seen.committed, now.steps);
    }
    co_return now;
}

std::size_t changes = 0;

task<int> run_counting_team() {
    seen = {};
    const progress end = co_await run_team({.replicas = 2}, fn<count>);
    changes += end.sizes.size() - 1;
    co_return end.steps == last_step&& seen.faults == 0 ? 0 : 1;
}

TEST_CASE("a team goes on from its last commit whoever dies and comes", "[place][team]") {
    const sim::check_options options{.peers = 5, .faults = {.kills = 2, .joins = 1}, .network = {.loss = 0.01, .delay_mean = 1ms}};
    covey_test::check_seeds(30, [](peer&) { return run_counting_team(); }, options);
    CHECK(changes > 10);
}

/// As a function that has restored its last step.
task<std::size_t> join_and_return(team& mine) {
    const cpu_group peers = co_await mine.join();
    co_return peers.size();
}

task<int> run_idle_team() {
    const std::size_t size = co_await run_team({.least = 4}, fn<join_and_return>);
    co_return size == 4 ? 0 : 1;
}

TEST_CASE("a team forms its group on a slow network", "[place][team]") {
    const std::chrono::milliseconds delay(GENERATE(250, 350, 400, 500));
    const sim::check_options options{.faults = {}, .network = {.delay_min = delay - 50ms, .delay_mean = delay}};
    covey_test::check_seeds(8, [](peer&) { return run_idle_team(); }, options);
}

}  // namespace covey_test_simulate_teams
