// How soon calls, streams and leases end, in virtual time. Tests with real sockets check only the outcomes.
#include <covey/actor/lease.hpp>
#include <covey/peer.hpp>
#include <covey/sim/simulation.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/stream.hpp>

#include "started.hpp"
#include "support.hpp"

#include <catch2/catch.hpp>

#include <memory>
#include <vector>

namespace covey_test_sim_timing {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::started;

task<void> sleep_for(duration span) { co_await schedule_after(span); }

stream<int> ticks() {
    for (int i = 0;; ++i) {
        co_await schedule_after(7ms);
        co_yield i;
    }
}

task<void> read_ticks(call_options options) {
    stream<int> items = remote(options, fn<ticks>);
    while (co_await items.next()) {}
}

struct ending {
    std::error_code code;
    duration took{};
};

task<ending> timed(task<void> work) {
    scheduler* const clock = (co_await get_context()).scheduler;
    const time_point begin = clock->now();
    ending result;
    try {
        co_await std::move(work);
    } catch (const error& e) {
        result.code = e.code();
    }
    result.took = clock->now() - begin;
    co_return result;
}

/// Three simulated peers. The first one has a link to both others and makes the calls.
struct three_peers {
    three_peers() {
        for (const auto& each : peers) run(timed(remote(on(each->id()), fn<sleep_for>, 0ms)));
    }
    three_peers(const three_peers&) = delete;
    three_peers& operator=(const three_peers&) = delete;
    ~three_peers() { sim_test::end_mesh(world, peers, pending); }

    template <class T>
    T finish(started<T>& work) {
        REQUIRE(world.run_until([&] { return work.done(); }, 60s));
        return work.result();
    }
    template <class T>
    T run(task<T> work) {
        started<T> running(*peers[0], std::move(work));
        return finish(running);
    }
    /// Starts calls to the second peer that do not end by themselves.
    void start_long_calls(int count) {
        for (int i = 0; i < count; ++i) {
            pending.push_back(std::make_unique<started<ending>>(*peers[0], timed(remote(on(peers[1]->id()), fn<sleep_for>, 1h))));
        }
        world.run_for(100ms);
    }
    /// Returns the time until all of those calls have failed.
    duration time_until_lost() {
        const time_point begin = world.now();
        for (const auto& call : pending) {
            const std::error_code code = finish(*call).code;
            CHECK((code == errc::link_lost || code == errc::peer_lost));
        }
        return world.now() - begin;
    }

    sim_test::leaks_allowed allowed;
    covey::sim::simulation world{1};
    std::vector<std::unique_ptr<peer>> peers = sim_test::start_mesh(world, 3);
    std::vector<std::unique_ptr<started<ending>>> pending;
};

TEST_CASE_METHOD(three_peers, "a call to a local, remote or paused peer ends at its deadline", "[sim][timing]") {
    world.pause(world.at(2), 500ms);
    for (const auto& target : peers) {
        const ending end = run(timed(remote(on(target->id(), {.deadline = 50ms}), fn<sleep_for>, 1h)));
        CHECK(end.code == errc::timed_out);
        CHECK(end.took >= 50ms);
        CHECK(end.took < 52ms);
    }
}

TEST_CASE_METHOD(three_peers, "a stream that keeps yielding ends at its deadline", "[sim][timing]") {
    for (const auto& target : peers) {
        const ending end = run(timed(read_ticks(on(target->id(), {.deadline = 100ms}))));
        CHECK(end.code == errc::timed_out);
        CHECK(end.took >= 100ms);
        CHECK(end.took < 102ms);
    }
}

TEST_CASE_METHOD(three_peers, "a call that no member can run fails without waiting", "[sim][timing]") {
    const ending end = run(timed(remote({.gpus = 64}, fn<sleep_for>, 0ms)));
    CHECK(end.code == errc::no_such_resources);
    CHECK(end.took < 10ms);
}

TEST_CASE_METHOD(three_peers, "calls to a killed peer fail when the connection is reset", "[sim][timing]") {
    start_long_calls(100);
    world.kill(world.at(1));
    peers[1]->close();
    CHECK(time_until_lost() < 100ms);
}

TEST_CASE_METHOD(three_peers, "calls to a paused peer fail when the failure detector gives up", "[sim][timing]") {
    start_long_calls(100);
    world.pause(world.at(1), 20s);
    CHECK(time_until_lost() < 15s);
}

TEST_CASE_METHOD(three_peers, "calls that wait for a paused peer do not delay calls to another", "[sim][timing]") {
    world.pause(world.at(1), 500ms);
    start_long_calls(2000);
    const ending end = run(timed(remote(on(peers[2]->id()), fn<sleep_for>, 0ms)));
    CHECK_FALSE(end.code);
    CHECK(end.took < 20ms);
    CHECK_FALSE(pending.front()->done());
}

TEST_CASE_METHOD(three_peers, "a released lease passes on long before it would expire", "[sim][timing]") {
    const std::vector<peer_id> voters{peers[0]->id(), peers[1]->id(), peers[2]->id()};
    lease first = run(hold_lease("leader", voters, {.length = 5s}));
    started<lease> second(*peers[1], hold_lease("leader", voters));
    world.run_for(100ms);
    CHECK_FALSE(second.done());
    const time_point released = world.now();
    run(first.release());
    CHECK(finish(second).is_held());
    CHECK(world.now() - released < 1s);
}

}  // namespace covey_test_sim_timing
