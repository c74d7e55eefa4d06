// replica_policy in virtual time, against a model of the scheduler and of programs.
#include "support.hpp"

#include <peerd/apps/replica_policy.hpp>
#include <support/seeds.hpp>

#include <algorithm>
#include <random>

namespace covey_test_apps {

namespace {

using peerd::replica_policy;
using peerd::replica_state;

/// Odd versions work, and even ones fail to start.
struct simulated_app {
    explicit simulated_app(std::uint64_t seed) : random(seed) {}

    std::size_t below(std::size_t limit) { return random() % limit; }
    std::size_t count(replica_state from, replica_state to) const {
        const auto is_within = [&](const auto& each) { return each.state >= from && each.state <= to; };
        return static_cast<std::size_t>(std::count_if(seen.replicas.begin(), seen.replicas.end(), is_within));
    }
    std::size_t ready() const { return count(replica_state::ready, replica_state::ready); }

    void deploy(std::size_t min, std::size_t max, bool works) {
        seen.rollout = ++rollouts;
        seen.next = replica_policy::goal{2 * rollouts + (works ? 1 : 0), min, max, 4, 20s, 30s};
    }

    void advance(replica_policy::replica& each) {
        if (each.state == replica_state::queued) {
            if (now < scheduler_paused_until) return;
            const bool fits = count(replica_state::starting, replica_state::stopping) < capacity;
            if (fits) each.state = replica_state::starting;
            each.reason = fits ? "" : "waits for capacity";
        } else if (each.state == replica_state::stopping && below(4) == 0) {
            each.state = replica_state::ended;
        } else if (each.state == replica_state::starting && below(6) == 0) {
            each.state = each.version % 2 == 1 ? replica_state::ready : replica_state::ended;
            if (each.version % 2 == 0) policy.on_failure(each.version, each.version / 2, false, "broken", now);
        }
    }

    void step() {
        now += 250ms;
        for (replica_policy::replica& each : seen.replicas) advance(each);
        std::erase_if(seen.replicas, [](const auto& each) { return each.state == replica_state::ended; });
        const replica_policy::decision decided = policy.step(seen, now);
        if (below(10) == 0) return;  // the write is lost
        for (const std::size_t i : decided.stops) {
            replica_state& state = seen.replicas.at(i).state;
            REQUIRE(state < replica_state::stopping);
            state = state == replica_state::queued ? replica_state::ended : replica_state::stopping;
        }
        for (const std::uint64_t version : decided.starts)
            seen.replicas.push_back({std::to_string(++starts), version, replica_state::queued, 1 + below(3), false, false, true});
        if (decided.commits) {
            REQUIRE(seen.next->version % 2 == 1);
            REQUIRE(ready() >= std::max<std::size_t>(seen.next->min, 1));
            seen.current = seen.next;
        }
        if (decided.commits || !decided.failure.empty()) {
            failure = decided.failure;
            seen.next.reset();
            seen.rollout = 0;
        }
    }

    /// Returns the fewest ready replicas, and the most that were not stopping.
    std::pair<std::size_t, std::size_t> run(replica_policy::time duration) {
        std::pair<std::size_t, std::size_t> range{SIZE_MAX, 0};
        for (const auto end = now + duration; now < end;) {
            step();
            range = {std::min(range.first, ready()), std::max(range.second, count(replica_state::queued, replica_state::ready))};
        }
        return range;
    }

    std::mt19937_64 random;
    replica_policy policy;
    replica_policy::observation seen;
    replica_policy::time now = 1h;
    replica_policy::time scheduler_paused_until{};
    std::size_t capacity = 100;
    std::uint64_t rollouts = 0;
    std::uint64_t starts = 0;
    std::string failure;
};

}  // namespace

TEST_CASE("a roll keeps all replicas ready, or all but one in a full cluster, also if the scheduler is slow") {
    covey_test::run_seeds(200, [](std::uint64_t seed) {
        CAPTURE(seed);
        simulated_app app(seed);
        const std::size_t size = 1 + app.below(9);
        const bool is_full = app.below(2) == 0, works = app.below(2) == 0;
        if (is_full) app.capacity = size;
        app.deploy(size, size, true);
        app.run(60s);
        app.deploy(size, size, works);
        if (app.below(2) == 0) app.scheduler_paused_until = app.now + 1s * static_cast<int>(app.below(40));
        const auto range = app.run(200s);
        REQUIRE(range.first == size - (is_full ? 1 : 0));
        REQUIRE(range.second <= size + (size + 3) / 4);
        REQUIRE(app.failure == (works ? "" : "broken"));
        REQUIRE(app.ready() == size);
        for (const auto& each : app.seen.replicas) REQUIRE(each.version == (works ? 5 : 3));
    });
}

TEST_CASE("a replica that has handed its volumes over is replaced only if its successor fails") {
    covey_test::run_seeds(100, [](std::uint64_t seed) {
        CAPTURE(seed);
        simulated_app app(seed);
        const bool works = app.below(2) == 0;
        for (const bool is_first : {true, false}) {
            app.deploy(1, 1, is_first || works);
            app.seen.next->may_have_state = true;
            const std::uint64_t starts = app.starts;
            while (app.seen.next) {
                REQUIRE(app.starts <= starts + 1);
                app.step();
                if (app.count(replica_state::starting, replica_state::starting) == 0) continue;
                for (auto& each : app.seen.replicas) each.state = each.state == replica_state::ready ? replica_state::stopping : each.state;
            }
            app.run(60s);
            REQUIRE(app.ready() == 1);
            REQUIRE(app.seen.replicas.at(0).version == (!is_first && works ? 5 : 3));
        }
    });
}

TEST_CASE("after any events, replicas settle at the count that the load needs") {
    covey_test::run_seeds(200, [](std::uint64_t seed) {
        CAPTURE(seed);
        simulated_app app(seed);
        app.capacity = 1 + app.below(12);
        app.deploy(0, 6, true);
        app.run(40s);
        for (int i = 0; i < 30; ++i) {
            std::vector<replica_policy::replica>& replicas = app.seen.replicas;
            const std::size_t event = app.below(replicas.empty() ? 3 : 5), min = app.below(4);
            if (event == 0) app.seen.load = app.below(40);
            if (event == 1) app.deploy(min, min + 1 + app.below(5), i % 3 != 0);
            if (event == 2) app.policy = {};  // a new leader
            if (event == 3) replicas[app.below(replicas.size())].state = replica_state::ended;
            if (event == 4) replicas[app.below(replicas.size())].is_leaving = true;
            REQUIRE(app.run(250ms * static_cast<int>(app.below(40))).second <= 12);
        }
        for (const std::uint64_t load : {app.seen.load, std::uint64_t{0}}) {
            app.seen.load = load;
            app.run(200s);
            REQUIRE_FALSE(app.seen.next);
            const std::size_t needed = std::clamp<std::size_t>((load + 3) / 4, app.seen.current->min, app.seen.current->max);
            const std::uint64_t starts = app.starts;
            const auto range = app.run(60s);
            REQUIRE(range.first == std::min(needed, app.capacity));
            REQUIRE(range.second == needed);
            REQUIRE(app.starts == starts);
            for (const auto& each : app.seen.replicas) REQUIRE((each.version == app.seen.current->version && !each.is_leaving));
        }
    });
}

}  // namespace covey_test_apps
