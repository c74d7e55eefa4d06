// A time limit ends only its own wait.
#include <covey/actor/actor_mesh.hpp>
#include <covey/actor/lease.hpp>
#include <covey/actor/names.hpp>
#include <covey/actor/pool.hpp>
#include <covey/call/spawn.hpp>
#include <covey/place/gang.hpp>
#include <covey/serve/deploy.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/wait_some.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <optional>
#include <vector>

namespace covey_test_sim_time_limits {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

int alive = 0;
int runs = 0;

task<int> nap(duration time) {
    ++runs;
    co_await schedule_after(time);
    co_return 1;
}
stream<int> ticks() {
    for (;;) {
        co_yield 1;
        co_await schedule_after(1s);
    }
}

/// Like code that never suspends, it ignores stop requests.
struct stubborn {
    stubborn() { ++alive; }
    stubborn(const stubborn&) = delete;
    stubborn& operator=(const stubborn&) = delete;
    ~stubborn() { --alive; }
    task<void> on_start() const { co_await shield(schedule_after(1ms)); }
    task<int> work(duration time) const { co_return co_await shield(nap(time)); }
    stream<int> items(duration time) const {
        co_await shield(nap(time));
        co_yield 1;
    }
};

struct starter {
    future<int> pending;
    stream<int> items;
    gang slots;

    task<void> begin(peer_id other) {
        pending = spawn(on(other), fn<nap>, 5s);
        items = remote_stream(on(other), fn<ticks>);
        co_await items.next();
        slots = co_await make_gang(3, {.cores = 1});
    }
    task<int> finish() {
        int sum = co_await std::move(pending);
        for (int i = 0; i < 20; ++i) sum += (co_await items.next()).value();
        for (std::size_t i = 0; i < slots.size(); ++i) sum += co_await remote(slots.at(i), fn<nap>, 0s);
        co_return sum;
    }
};

void configure(std::size_t index, peer_config& config) {
    config.threads = 1;
    if (index != 0) config.labels = {{"role", "worker"}};
}

struct scene : driven_mesh {
    scene() : driven_mesh(1, 3, configure) { alive = runs = 0; }
    bool has_all_cores() { return !run(0, error_of(make_gang(3, {.deadline = 1s, .cores = 1}))); }

    /// Abandons a creation at every moment of it.
    template <class Create>
    void sweep(Create create) {
        int abandoned = 0;
        for (duration limit{};; limit += 50us + limit / 16) {
            REQUIRE(limit < 5s);
            const bool is_race = abandoned % 2 == 1;
            const bool was_made = run(0, is_race ? wins(create(), limit) : is_in_time(create(), limit));
            if (was_made) break;
            ++abandoned;
            sim.run_for(1s);
            INFO("limit: " << limit.count() << " ns");
            REQUIRE(alive == 0);
            REQUIRE(has_all_cores());
            sim.run_for(100ms);
        }
        CHECK(abandoned > 2);
    }

private:
    template <class T>
    static task<bool> is_in_time(task<T> creating, duration limit) {
        const std::error_code code = co_await error_of(timeout(std::move(creating), limit));
        if (code) CHECK(code == errc::timed_out);
        co_return !code;
    }
    template <class T>
    static task<bool> wins(task<T> creating, duration limit) {
        const auto first = co_await when_any(std::move(creating), schedule_after(limit));
        co_return first.index() == 0;
    }
};

task<void> begin_in_time(starter* what, peer_id other) { co_await timeout(what->begin(other), 2s); }
template <class T>
task<void> read_one(stream<T> items) {
    co_await items.next();
}

TEST_CASE("what is created inside a timeout outlives it", "[sim][time]") {
    scene s;
    starter made;
    s.run(0, begin_in_time(&made, s.id(1)));
    s.sim.run_for(10s);
    CHECK_FALSE(s.has_all_cores());
    CHECK(s.run(0, made.finish()) == 24);
}

TEST_CASE("what is created inside a call outlives its deadline", "[sim][time]") {
    scene s;
    const actor<starter> made = s.run(0, spawn_actor<starter>(on(s.id(GENERATE(0U, 2U)))));
    s.run(0, made.call_with<&starter::begin>({.deadline = 2s}, s.id(1)));
    s.sim.run_for(10s);
    CHECK_FALSE(s.has_all_cores());
    CHECK(s.run(0, made.call<&starter::finish>()) == 24);
}

TEST_CASE("an abandoned creation gives back what it took", "[sim][time]") {
    scene s;
    const peer_id other = s.id(1);
    SECTION("gang") {
        s.sweep([] { return make_gang(3, {.cores = 1}); });
    }
    SECTION("actor") {
        s.sweep([&] { return spawn_actor<stubborn>({.target = other, .cores = 1}); });
    }
    SECTION("named actor") {
        const peer_id where = s.id(GENERATE(0U, 1U));
        s.sweep([&] { return spawn_actor<stubborn>({.target = where, .cores = 1, .name = "one"}); });
    }
    SECTION("mesh") {
        const std::uint32_t restarts = GENERATE(0U, 1U);
        s.sweep([&] { return spawn_mesh<stubborn>({.restarts = restarts}, 3); });
    }
    SECTION("pool") {
        s.sweep([] { return spawn_pool<stubborn>({.min_instances = 3, .cores = 1}); });
    }
    SECTION("deployment") {
        s.sweep([] { return serve::deploy<stubborn>({.name = "one", .min_instances = 2, .cores = 1}); });
    }
    SECTION("lease") {
        const std::vector<peer_id> voters{s.id(0), s.id(1), s.id(2)};
        s.sweep([&] { return hold_lease("one", voters, {.length = 60s}); });
    }
}

/// Abandons a long request, and expects short ones to go to the other instance meanwhile.
template <class Pool>
void check_routing(scene& s, const Pool& pool, bool is_stream) {
    for (int round = 0; round < 3; ++round) {
        const call_options soon{.deadline = time_span(0.5s)};
        task<std::error_code> slow = is_stream ? error_of(read_one(pool.template call_with<&stubborn::items>(soon, 20s)))
                                               : error_of(pool.template call_with<&stubborn::work>(soon, 20s));
        const std::error_code late = s.run(0, std::move(slow));
        CHECK(late == errc::timed_out);
        for (int i = 0; i < 5; ++i) CHECK_FALSE(s.run(0, error_of(pool.template call_with<&stubborn::work>({.deadline = 8ms}, 0s))));
        s.sim.run_for(21s);
    }
}

TEST_CASE("an instance is busy until an abandoned request has ended", "[sim][time]") {
    scene s;
    const bool is_stream = GENERATE(false, true);
    SECTION("pool") {
        const auto pool = s.run(0, spawn_pool<stubborn>({.min_instances = 2, .where = "role=worker"}));
        check_routing(s, pool, is_stream);
        CHECK(pool.statistics().in_flight == 0);
    }
    SECTION("deployment") {
        const auto service = s.run(0, serve::deploy<stubborn>({.min_instances = 2, .max_instances = 2, .where = "role=worker"}));
        check_routing(s, service, is_stream);
    }
}

TEST_CASE("the loss of an instance ends its abandoned request", "[sim][time]") {
    scene s;
    const auto pool = s.run(0, spawn_pool<stubborn>({.where = "role=worker"}));
    CHECK(s.run(0, error_of(pool.call_with<&stubborn::work>({.deadline = 1s}, 1h))) == errc::timed_out);
    CHECK(pool.statistics().in_flight == 1);
    s.kill(pool.instances().at(0).where() == s.id(1) ? 1 : 2);
    CHECK(s.run(0, pool.call<&stubborn::work>(0s)) == 1);
    CHECK(pool.statistics().in_flight == 0);
}

TEST_CASE("every kind of call obeys huge and negative deadlines", "[sim][time]") {
    scene s;
    const peer_id where = s.id(GENERATE(0U, 1U));
    const actor<stubborn> plain = s.run(0, spawn_actor<stubborn>(on(where)));
    const actor<stubborn> named = s.run(0, spawn_actor<stubborn>({.target = where, .name = "one"}));
    const auto pool = s.run(0, spawn_pool<stubborn>({}));
    const auto service = s.run(0, serve::deploy<stubborn>({.min_instances = 1}));
    const auto check_all = [&](time_span deadline, std::error_code expected) {
        const call_options options{.deadline = deadline};
        runs = 0;
        CHECK(s.run(0, error_of(remote(options, fn<nap>, 1s))) == expected);
        CHECK(s.run(0, error_of(remote(on(where, options), fn<nap>, 1s))) == expected);
        CHECK(s.run(0, error_of(read_one(remote_stream(on(where, options), fn<ticks>)))) == expected);
        const auto check_methods = [&](const auto& to) {
            CHECK(s.run(0, error_of(to.template call_with<&stubborn::work>(options, 1s))) == expected);
            CHECK(s.run(0, error_of(read_one(to.template call_with<&stubborn::items>(options, 1s)))) == expected);
        };
        check_methods(plain);
        check_methods(named);
        check_methods(pool);
        check_methods(service);
        CHECK(runs == (expected ? 0 : 10));
    };
    for (const time_span ample : {time_span(1.5s), time_span(std::chrono::seconds::max()), time_span(24h * 365 * 290), time_span()})
        check_all(ample, {});
    check_all(call_options{.deadline = std::chrono::seconds::max()}.deadline, {});
    for (const time_span spent : {time_span(-1ms), time_span(-1s), time_span(std::chrono::hours::min())}) check_all(spent, errc::timed_out);
}

task<void> wait_in_every_way() {
    using std::chrono::hours;
    const time_point begin = (co_await get_context()).scheduler->now();
    co_await timeout(nap(1s), std::chrono::seconds::max());
    const auto first = co_await when_any(schedule_after(hours::max()), schedule_at(begin + 1.5s));
    CHECK(first.index() == 1);
    co_await schedule_after(hours::min());
    co_await schedule_at(time_point::min());
    std::vector<future<int>> futures(1);
    futures[0] = spawn(fn<nap>, 1s);
    const std::vector<std::size_t> ready = co_await wait_some(futures, 1, hours::max());
    CHECK(ready.size() == 1);
    co_await timeout(shield(nap(1s), hours::max()), 0.1s);
    const std::error_code late = co_await error_of(timeout(remote(fn<nap>, 1s), hours::min()));
    CHECK(late == errc::timed_out);
}

TEST_CASE("waits obey huge, negative and fractional durations", "[sim][time]") {
    scene s;
    s.run(0, wait_in_every_way());
}

}  // namespace covey_test_sim_time_limits
