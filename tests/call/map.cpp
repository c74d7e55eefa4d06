// map(): order, bounds, retries, errors.
#include <covey/call/map.hpp>

#include <covey/sched/pool.hpp>

#include <call/support.hpp>

#include <atomic>
#include <list>
#include <numeric>
#include <set>
#include <stdexcept>
#include <thread>

namespace covey_test_map {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

counter running;
counter begun;
task<int> squared(int n) {
    running.add();
    begun.add();
    co_await schedule_after(std::chrono::microseconds(500));
    running.add(-1);
    co_return n* n;
}
int no_sevens(int n) {
    begun.add();
    if (n == 7) throw std::domain_error("seven");
    return n;
}
/// Later inputs wait until they are stopped, so they cannot run ahead while the one that fails is delayed.
task<int> fails_at_seven(int n) {
    no_sevens(n);
    if (n > 7) co_await schedule_after(24h);
    co_return n;
}
std::atomic<std::int64_t> total{0};
void add_to_total(std::int64_t n) { total += n; }

/// Waits on the peer with this id until it stops, so that some calls surely are there when it ends.
std::atomic<std::uint64_t> trap{0};
counter trapped;
task<int> doubled_unless_trapped(context& ctx, int n) {
    if (ctx.self().value == trap.load()) {
        trapped.add();
        co_await schedule_after(24h);
    }
    if (trap.load() != 0) static_cast<void>(trapped.reaches(1));  // or this peer could steal every call
    co_return 2 * n;
}

std::vector<int> numbers(int n) {
    std::vector<int> all(static_cast<std::size_t>(n));
    std::iota(all.begin(), all.end(), 0);
    return all;
}

task<std::vector<int>> map_squares(std::vector<int> inputs, map_options options) {
    co_return co_await map(std::move(inputs), fn<squared>, options);
}

TEST_CASE("map keeps the order and its bound", "[call][map]") {
    group peers(3);
    const std::size_t bound = GENERATE(std::size_t{1}, std::size_t{5}, std::size_t{0});
    running.reset();
    std::atomic<std::size_t> done{0};
    const auto progress = [&done](std::size_t) { ++done; };
    const std::vector<int> results = peers[0].run(map_squares(numbers(200), {.in_flight = bound, .progress = progress}));
    REQUIRE(results.size() == 200);
    for (int i = 0; i < 200; ++i) CHECK(results[static_cast<std::size_t>(i)] == i * i);
    // Three peers of one thread: four for each when no bound is given.
    CHECK(running.most() <= static_cast<int>(bound != 0 ? bound : 64));
    CHECK(running.most() >= (bound == 1 ? 1 : 2));
    CHECK(done == 200);
}

TEST_CASE("map of nothing, of a void function, of other ranges, with a lambda", "[call][map]") {
    group peers(2);
    peer& a = peers[0];
    CHECK(a.run(map_squares({}, {})).empty());

    total = 0;
    std::list<std::int64_t> inputs;
    for (int i = 1; i <= 100; ++i) inputs.push_back(i);
    const std::size_t count = a.run([](std::list<std::int64_t> all) -> task<std::size_t> {
        co_return (co_await map(std::move(all), fn<add_to_total>)).size();
    }(inputs));
    CHECK(count == 100);
    CHECK(total == 5050);

    const std::vector<std::string> words = a.run([]() -> task<std::vector<std::string>> {
        std::vector<std::string> all;
        for (const char* word : {"ant", "bee", "cat"}) all.emplace_back(word);
        co_return co_await map(std::move(all), [](std::string word) { return word + "s"; });
    }());
    CHECK(words == std::vector<std::string>{"ants", "bees", "cats"});
}

TEST_CASE("an error that no retry cures stops a map", "[call][map]") {
    group peers(2);
    begun.reset();
    std::atomic<std::size_t> done{0};
    const outcome o = outcome_of(peers[0], [](std::vector<int> all, std::atomic<std::size_t>* highest) -> task<std::vector<int>> {
        const auto progress = [highest](std::size_t n) { *highest = n; };
        co_return co_await map(std::move(all), fn<fails_at_seven>, {.in_flight = 2, .progress = progress});
    }(numbers(5000), &done));
    CHECK(o.type == "std::domain_error");
    CHECK(o.message == "seven");
    CHECK(begun.value() <= 9);
    CHECK(done <= 7);
}

TEST_CASE("try_map gives each input its own end", "[call][map]") {
    group peers(2);
    const auto all = peers[0].run([]() -> task<std::vector<result<int>>> { co_return co_await try_map(numbers(50), fn<no_sevens>); }());
    REQUIRE(all.size() == 50);
    for (int i = 0; i < 50; ++i) {
        const result<int>& one = all[static_cast<std::size_t>(i)];
        CHECK(one.has_value() == (i != 7));
        if (one) CHECK(*one == i);
    }
    CHECK_THROWS_AS(all[7].value(), remote_error);

    total = 0;
    const auto ended = peers[0].run([](std::vector<std::int64_t> each) -> task<std::vector<result<void>>> {
        co_return co_await try_map(std::move(each), fn<add_to_total>, {.in_flight = 3});
    }({1, 2, 3, 4}));
    CHECK(std::all_of(ended.begin(), ended.end(), [](const result<void>& r) { return r.has_value(); }));
    CHECK(total == 10);

    // A stop is no outcome of an input.
    const outcome late =
        outcome_of(peers[0], []() -> task<void> { co_await timeout(try_map(numbers(1'000'000), fn<squared>, {.in_flight = 2}), 50ms); }());
    CHECK(late.code == errc::timed_out);
}

TEST_CASE("map_as_completed gives what is there, with its place", "[call][map]") {
    group peers(3);
    SECTION("all of them, each once") {
        const auto all = peers[0].run([]() -> task<std::set<std::size_t>> {
            std::set<std::size_t> places;
            stream<std::pair<std::size_t, int>> done = map_as_completed(numbers(200), fn<squared>, {.in_flight = 16});
            while (const auto one = co_await done.next()) {
                if (one->second == static_cast<int>(one->first * one->first)) places.insert(one->first);
            }
            co_return places;
        }());
        CHECK(all.size() == 200);
    }
    SECTION("no more run ahead of the reader than were asked for, and none once he has gone") {
        begun.reset();
        peers[0].run([]() -> task<void> {
            auto done = map_as_completed(numbers(10'000), fn<squared>, {.in_flight = 4});
            for (int i = 0; i < 10; ++i) static_cast<void>(co_await done.next());
        }());
        CHECK(peers[0].drain(patience));
        CHECK(begun.value() <= 10 + 4 + 4 + 1);  // read, waiting to be read, under way, and one on its way to the reader
    }
    SECTION("an error ends it") {
        const outcome o = outcome_of(peers[0], []() -> task<void> {
            auto done = map_as_completed(numbers(5000), fn<no_sevens>, {.in_flight = 2});
            while (co_await done.next()) static_cast<void>(0);
        }());
        CHECK(o.type == "std::domain_error");
    }
    SECTION("nothing to do") {
        CHECK(peers[0].run([]() -> task<bool> {
            auto none = map_as_completed(std::vector<int>{}, fn<squared>);
            const auto one = co_await none.next();
            co_return !one;
        }()));
    }
}

TEST_CASE("map goes on when a peer ends in the middle", "[call][map][waits]") {
    group peers(3);
    const bool with_goodbye = GENERATE(false, true);
    INFO("with a goodbye: " << with_goodbye);
    trap = peers.id(1).value;
    trapped.reset();
    std::vector<int> results;
    outcome failed;
    const std::vector<peer_id> others{peers.id(1), peers.id(2)};  // the caller would do so little himself
    std::thread caller([&] {
        failed = outcome_of(peers[0], [](std::vector<int> all, std::vector<peer_id> where, std::vector<int>* out) -> task<void> {
            *out = co_await map(std::move(all), fn<doubled_unless_trapped>, {.in_flight = 16, .any_of = where});
        }(numbers(500), others, &results));
    });
    CHECK(trapped.reaches(1));
    if (with_goodbye) {
        peers.destroy(1);
    } else {
        peers[1].close();
    }
    caller.join();
    INFO(failed.text);
    REQUIRE(results.size() == 500);
    for (int i = 0; i < 500; ++i) CHECK(results[static_cast<std::size_t>(i)] == 2 * i);
    trap = 0;
}

TEST_CASE("a map ends by its deadline and outside of a peer", "[call][map]") {
    group peers(1);
    trap = peers.id(0).value;
    const outcome o = outcome_of(peers[0], [](peer_id) -> task<std::vector<int>> {
        co_return co_await map(numbers(200), fn<doubled_unless_trapped>, {.in_flight = 8, .deadline = 200ms});
    }(peers.id(0)));
    CHECK(o.code == errc::timed_out);
    trap = 0;

    pool elsewhere(pool_options{.threads = 1});
    try {
        static_cast<void>(sync_wait(elsewhere, map_squares(numbers(3), {})));
        FAIL("it ran without a peer");
    } catch (const error& e) {
        CHECK(e.code() == errc::no_peer);
    }
}

}  // namespace covey_test_map
