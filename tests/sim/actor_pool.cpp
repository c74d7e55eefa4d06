// Actor pools in virtual time.
#include <covey/actor/pool.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <set>
#include <stdexcept>
#include <vector>

namespace covey_test_sim_actor_pool {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

struct world {
    int starts = 0;
    int stops = 0;
    int calls = 0;
    bool is_broken = false;
};
world observed;

struct worker {
    task<void> on_start() const {
        if (observed.is_broken) throw std::runtime_error("no weights");
        co_await schedule_after(1s);
        ++observed.starts;
    }
    void on_stop() const { ++observed.stops; }
    task<peer_id> work(context& about, duration time) const {
        ++observed.calls;
        co_await schedule_after(time);
        co_return about.self();
    }
    stream<int> forever() const {
        for (;;) co_yield 1;
    }
};

struct client {
    client() {
        ++observed.starts;
        throw error(errc::unreachable, "no database");
    }
};

struct scene : driven_mesh {
    explicit scene(const actor_pool_options& options) : driven_mesh(1, 3) {
        observed = {};
        pool = run(0, spawn_pool<worker>(options));
    }
    sim_test::started<std::error_code>& submit(duration time, const call_options& options = {}) {
        auto& running = start(0, error_of(pool.call_with<&worker::work>(options, time)));
        sim.run_for(10ms);
        return running;
    }
    actor_pool<worker> pool;
};

TEST_CASE("a pool grows from zero, assigns late and returns to zero", "[sim][actor][pool]") {
    scene s({.min_instances = 0, .max_instances = 3, .idle_timeout = 20s, .cores = GENERATE(0.0, 1.0)});
    for (int round = 1; round <= 2; ++round) {
        for (int i = 0; i < 9; ++i) s.submit(5s);
        s.sim.run_for(17s);
        CHECK(observed.calls == 9 * round);
        CHECK(s.pool.statistics().in_flight == 0);
        std::set<peer_id> hosts;
        for (const actor<worker>& each : s.pool.instances()) hosts.insert(each.where());
        CHECK(hosts.size() == 3);
        s.sim.run_for(20s);
        CHECK(observed.starts == 3 * round);
        CHECK(observed.stops == 3 * round);
    }
}

TEST_CASE("an instance finishes its start after the demand has ended, and then idles", "[sim][actor][pool]") {
    scene s({.min_instances = 0, .idle_timeout = 300ms});
    CHECK(s.finish(s.submit(0s, {.deadline = 100ms})) == errc::timed_out);
    REQUIRE(s.sim.run_until([] { return observed.starts == 1; }, 2s));
    s.sim.run_for(200ms);
    CHECK(s.pool.statistics().ready == 1);
    s.sim.run_for(200ms);
    CHECK(observed.stops == 1);
}

TEST_CASE("a pool bounds its queue, expires requests in it and drains on stop", "[sim][actor][pool]") {
    scene s({.max_queued = 2});
    auto& running = s.submit(10s);
    auto& expiring = s.submit(1s, {.deadline = 1s});
    auto& queued = s.submit(1s);
    CHECK(s.finish(s.submit(1s)) == errc::overloaded);
    CHECK(s.finish(expiring) == errc::timed_out);
    CHECK_FALSE(running.done());
    s.run(0, s.pool.stop());
    CHECK(observed.stops == 1);
    CHECK_FALSE(s.finish(running));
    CHECK(s.finish(queued) == errc::shut_down);
    CHECK(observed.calls == 1);
}

TEST_CASE("a pool replaces a dead instance and repeats only idempotent requests", "[sim][actor][pool]") {
    const bool idempotent = GENERATE(false, true);
    scene s({.min_instances = 3});
    const call_options options{.idempotent = idempotent};
    const std::vector requests{&s.submit(5s, options), &s.submit(5s, options), &s.submit(5s, options)};
    s.kill(2);
    int failed = 0;
    for (auto* const each : requests) failed += s.finish(*each) ? 1 : 0;
    CHECK(failed == (idempotent ? 0 : 1));
    CHECK(observed.calls == (idempotent ? 4 : 3));
    s.sim.run_for(30s);
    s.kill(1);  // while it is idle
    s.sim.run_for(60s);
    CHECK(s.pool.statistics().ready == 3);
    for (const actor<worker>& each : s.pool.instances()) CHECK(each.where() == s.id(0));
}

TEST_CASE("a pool starts although most members have just died", "[sim][actor][pool]") {
    const std::uint64_t seed = GENERATE(range(1U, 7U));
    const bool is_silent = GENERATE(false, true);
    const double cores = GENERATE(0.0, 1.0);  // the scheduler places an instance that needs resources
    CAPTURE(seed, is_silent, cores);
    driven_mesh mesh(seed, 12);
    observed = {};
    for (sim::host_index each = 0; each < 11; ++each) {
        if (is_silent) mesh.sim.net().isolate(each);
        mesh.kill(each);
    }
    const actor_pool<worker> pool = mesh.run(11, spawn_pool<worker>({.min_instances = 1, .max_instances = 1, .cores = cores}));
    CHECK(mesh.run(11, pool.call<&worker::work>(1ms)) == mesh.id(11));
    CHECK(observed.starts == 1);
}

TEST_CASE("a pool reports a constructor that reaches no peer", "[sim][actor][pool]") {
    driven_mesh mesh(1, 8);
    observed = {};
    CHECK_THROWS_WITH(mesh.run(0, spawn_pool<client>({.min_instances = 1, .max_instances = 1})), Catch::Contains("no database"));
    CHECK(observed.starts == 3);
}

TEST_CASE("a stream occupies an instance, and the pool ends with its last user", "[sim][actor][pool]") {
    scene s({.min_instances = 2});
    stream<int> items = s.pool.call<&worker::forever>();
    CHECK(s.run(0, detail::next_of(items)) == 1);
    s.pool.resize(0, 1);
    s.sim.run_for(100s);
    CHECK(s.pool.statistics().in_flight == 1);
    s.pool = {};
    CHECK(s.run(0, detail::next_of(items)) == 1);
    CHECK(observed.stops == 1);
    items = {};
    s.sim.run_for(1s);
    CHECK(observed.stops == 2);
}

TEST_CASE("a pool reports why no instance starts, and recovers", "[sim][actor][pool]") {
    scene s({.min_instances = 0});
    CHECK_THROWS_WITH(spawn_pool<worker>({.min_instances = 3, .max_instances = 2}), Catch::Contains("min_instances <= max_instances"));
    CHECK(s.run(0, error_of(spawn_pool<worker>({.resources = "licences=1"}))) == errc::no_such_resources);
    observed.is_broken = true;
    CHECK_THROWS_WITH(s.run(0, s.pool.acquire()), Catch::Contains("no weights"));
    observed.is_broken = false;
    s.sim.run_for(1s);
    CHECK_FALSE(s.finish(s.submit(1s)));
}

TEST_CASE("the pool policy keeps its limits and serves in order, whatever happens", "[sim][actor][pool]") {
    using policy = detail::pool_policy;
    sim_test::run_seeds(50, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        policy p({.min_instances = 0, .max_instances = 4, .max_concurrency = 2, .idle_timeout = 1s});
        std::set<policy::id> queued, starting, ready;
        std::multiset<policy::id> running;
        const auto take = [&random](auto& from) {
            return from.extract(std::next(from.begin(), static_cast<std::ptrdiff_t>(random.below(from.size())))).value();
        };
        time_point now{1s};
        for (int step = 0; step < 1200; ++step, now += 100ms) {
            const std::uint64_t input = random.below(step < 400 ? 12 : 5);  // at the end only progress
            if (input < 4 && !running.empty()) p.release(take(running));
            if (input == 4 && !starting.empty()) p.on_started(*ready.insert(take(starting)).first);
            if (input == 4 && !starting.empty() && step % 2 == 0) p.on_loading(*starting.begin());
            if (input == 5 && !starting.empty()) p.on_ended(take(starting), now);
            if (input == 6 && !ready.empty()) p.on_ended(take(ready), now);
            if (input == 7 && !queued.empty()) p.cancel(take(queued));
            if (input == 8) p.resize(0, 1 + static_cast<std::uint32_t>(random.below(4)));
            if (input > 8) queued.insert(p.enqueue());
            const policy::decisions decided = p.scale(now);
            starting.insert(decided.start.begin(), decided.start.end());
            if (!decided.start.empty()) REQUIRE(starting.size() + ready.size() <= 4);
            for (const policy::id each : decided.stop) {
                REQUIRE((!running.contains(each) && starting.erase(each) + ready.erase(each) == 1));
                p.on_ended(each, now);
            }
            while (const auto next = p.assign()) {
                REQUIRE(next->request == *queued.begin());
                queued.erase(queued.begin());
                REQUIRE((next->instance == 0 || (ready.contains(next->instance) && running.count(next->instance) < 2)));
                if (next->instance != 0) running.insert(next->instance);
            }
        }
        CHECK(queued.size() + starting.size() + ready.size() + p.statistics().in_flight == 0);
    });
}

}  // namespace covey_test_sim_actor_pool
