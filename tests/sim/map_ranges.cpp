// Maps on meshes that grow, or are large enough for ranges.
#include <covey/call/detail/range_plan.hpp>
#include <covey/place/reduce.hpp>
#include <covey/task/timeout.hpp>

#include <catch2/catch.hpp>
#include <support/map_simulation.hpp>
#include <support/seeds.hpp>

#include <array>
#include <numeric>

namespace covey_test_sim_map_ranges {

using namespace covey;
using namespace std::chrono_literals;
using covey_test::hold_worker_for;
using covey_test::map_simulation;

constexpr std::size_t mesh_size = 34;
constexpr std::uint32_t input_count = 3000;

/// What the calls have done, and what the test wants of them.
struct calls_seen {
    std::vector<int> runs = std::vector<int>(input_count);
    std::uint32_t failing = UINT32_MAX;  // this input throws in its first runs
    int failures = 0;
    std::uint32_t waiting = UINT32_MAX;  // this one ends only when it is stopped

    int total() const { return std::accumulate(runs.begin(), runs.end(), 0); }
};
calls_seen seen;

task<std::uint32_t> counted_double(std::uint32_t input) {
    const int run = ++seen.runs.at(input);
    co_await hold_worker_for(2ms);
    if (input == seen.waiting) co_await schedule_after(1h);
    if (input == seen.failing && run <= seen.failures) throw std::runtime_error("bad input");
    co_return 2 * input;
}

std::vector<std::uint32_t> multiples(std::uint32_t of) {
    std::vector<std::uint32_t> all(input_count);
    for (std::uint32_t i = 0; i < input_count; ++i) all[i] = of * i;
    return all;
}

/// Returns how many calls with that text in their name the first peer has made.
std::uint64_t made_by_caller(const map_simulation& mesh, std::string_view name) {
    std::uint64_t calls = 0;
    const call_statistics all = mesh.peers[0]->call_statistics();
    for (const function_statistics& each : all.functions) calls += each.name.find(name) != std::string::npos ? each.made.calls() : 0;
    return calls;
}

TEST_CASE("a range splits into parts that cover it once, by threads", "[map]") {
    random_source random(1);
    for (int round = 0; round < 500; ++round) {
        std::vector<detail::range_peer> peers(1 + random.below(200));
        for (detail::range_peer& each : peers) each.threads = 1 + static_cast<std::uint32_t>(random.below(64));
        const std::size_t inputs = random.below(4097);
        const std::vector<detail::range_part> parts = detail::split_range(peers, inputs);
        std::size_t next_input = 0, next_peer = 0;
        for (const detail::range_part& part : parts) {
            REQUIRE((part.first_input == next_input && part.inputs != 0 && part.first_peer >= next_peer));
            REQUIRE((part.peers < peers.size() || peers.size() == 1));
            next_input += part.inputs;
            next_peer = part.first_peer + part.peers;
        }
        REQUIRE((next_input == inputs && next_peer <= peers.size() && parts.size() <= 32));
    }
    const std::vector<detail::range_peer> unequal{{peer_id{1}, 1}, {peer_id{2}, 3}};
    CHECK(detail::split_range(unequal, 40).at(1).inputs == 30);
}

TEST_CASE("ranges keep a mesh busy whose caller could not make each call itself", "[map]") {
    map_simulation mesh(40);
    mesh.sim.slow(mesh.sim.at(0), 40us);  // as busy as with 800 peers at 2 us
    const double with_ranges = mesh.utilization(40 * 500);
    CHECK(made_by_caller(mesh, "hash_slowly") == 0);
    CHECK(with_ranges >= 0.9);
    CHECK(mesh.utilization(40 * 50, {.in_flight = 1024}) < 0.6);
}

TEST_CASE("ranges keep the results, errors, retries and cancellation of a map", "[map]") {
    map_simulation mesh(mesh_size);
    seen = {};
    const std::vector<std::uint32_t> inputs = multiples(1);

    SECTION("each input runs once, in a bounded window") {
        std::size_t done = 0, max_unfinished = 0;
        const auto progress = [&](std::size_t count) {
            done = count;
            if (count % 50 == 0) max_unfinished = std::max(max_unfinished, static_cast<std::size_t>(seen.total()) - count);
        };
        CHECK(mesh.start(map(inputs, fn<counted_double>, {.progress = progress})).finish() == multiples(2));
        CHECK(seen.runs == std::vector<int>(input_count, 1));
        CHECK(done == input_count);
        CHECK(max_unfinished <= detail::range_plan::max_window * mesh_size);
    }
    SECTION("an error stays with its input, which is not run again") {
        seen.failing = 1234;
        seen.failures = 1;
        const auto results = mesh.start(try_map(inputs, fn<counted_double>)).finish();
        CHECK_THROWS_AS(results[1234].value(), remote_error);
        CHECK_THROWS_WITH(results[1234].value(), Catch::Contains("bad input"));
        CHECK(std::count_if(results.begin(), results.end(), [](const auto& each) { return each.has_value(); }) == input_count - 1);
        CHECK(seen.total() == input_count);
    }
    SECTION("retries count the first attempt") {
        seen.failing = 7;
        seen.failures = GENERATE(2, 3);
        const auto results =
            mesh.start(try_map(inputs, fn<counted_double>, {.retries = 2, .retry_if = threw<std::runtime_error>})).finish();
        CHECK(results[7].has_value() == (seen.failures == 2));
        CHECK(seen.runs[7] == 3);
    }
    SECTION("the first error stops the rest, also behind a call that never ends") {
        seen.waiting = 0;
        seen.failing = 1;
        seen.failures = 1;
        CHECK_THROWS_WITH(mesh.start(map(inputs, fn<counted_double>)).finish(),
                          Catch::Contains(detail::concat({"bad input (map input at index ", seen.failing, ": ", seen.failing, ")"})));
        mesh.sim.run_for(1s);
        CHECK(seen.total() < static_cast<int>(input_count));
    }
    SECTION("a timeout stops the calls on all peers") {
        CHECK_THROWS_WITH(mesh.start(timeout(map(inputs, fn<counted_double>), 30ms)).finish(), Catch::Contains("timed out"));
        mesh.sim.run_for(1s);
        CHECK(seen.total() < static_cast<int>(mesh_size) * 20);
    }
    SECTION("closures, strings and functions without a result") {
        const std::vector<std::string> words(input_count, "word");
        const auto length_plus = [more = std::size_t{3}](std::string_view word) { return word.size() + more; };
        CHECK(mesh.start(map_reduce(words, length_plus, std::size_t{0}, std::plus{})).finish() == std::size_t{7} * input_count);
        mesh.start(for_each(inputs, [](std::uint32_t input) { ++seen.runs.at(input); })).finish();
        CHECK(seen.runs == std::vector<int>(input_count, 1));
        CHECK(made_by_caller(mesh, "lambda") == 0);
    }
    CHECK(made_by_caller(mesh, "serve_range") != 0);
    CHECK(made_by_caller(mesh, "counted_double") <= 2);
    mesh.sim.run_for(1s);
    for (const auto& each : mesh.peers) CHECK(service_of<call_service>(*each).serving() == 0);
}

TEST_CASE("maps that need each call's own placement use no ranges", "[map]") {
    map_simulation mesh(mesh_size);
    seen = {};
    for (const map_options& options : {map_options{.retries = 0}, map_options{.deadline = 1min}, map_options{.cores = 1}})
        CHECK(mesh.start(map(multiples(1), fn<counted_double>, options)).finish() == multiples(2));
    const std::vector<std::string> long_texts(input_count, std::string(2000, 'x'));
    CHECK(mesh.start(map(long_texts, [](const std::string& text) { return text.size(); })).finish().back() == 2000);
    const auto look_up = [table = std::array<std::uint32_t, 256>{7}](std::uint32_t input) { return table[input % table.size()]; };
    CHECK(mesh.start(map(multiples(1), look_up)).finish().front() == 7);
    CHECK(made_by_caller(mesh, "serve_range") == 0);
}

TEST_CASE("a map in ranges survives peers that die or leave", "[map]") {
    covey_test::run_seeds(4, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        map_simulation mesh(mesh_size, seed);
        seen = {};
        const bool kills = seed % 2 == 0;
        const std::size_t lost = seed % 4 == 0 ? 24 : 6;  // with 24 too few are left for ranges
        auto& running = mesh.start(map(multiples(1), fn<counted_double>));
        mesh.sim.run_for(std::chrono::milliseconds(5 + mesh.sim.random().below(50)));
        for (std::size_t i = 1; i <= lost; ++i) {
            if (kills) mesh.peers[i]->close();
            if (!kills) mesh.peers[i]->start_leave([] {}, 10s);
        }
        CHECK(running.finish() == multiples(2));
        CHECK(made_by_caller(mesh, "serve_range") != 0);
        CHECK(*std::max_element(seen.runs.begin(), seen.runs.end()) <= (kills ? 4 : 1));
    });
}

task<int> hold_a_second(int input) {
    co_await hold_worker_for(1s);
    co_return input;
}
task<void> read_one(stream<std::pair<std::size_t, int>>* results) { static_cast<void>(co_await results->next()); }
task<std::size_t> count_completed(std::vector<int> inputs) {
    auto results = map_as_completed(std::move(inputs), fn<hold_a_second>, {.deadline = 1min});
    co_await timeout(read_one(&results), 1h);  // its context is gone when lanes are added
    for (std::size_t count = 1;; ++count) {
        const auto one = co_await results.next();
        if (!one) co_return count;
    }
}

TEST_CASE("a running map spreads to the peers that join", "[map]") {
    map_simulation mesh(1);
    const time_point began = mesh.sim.now();
    SECTION("with one call in flight for each worker") {
        const std::vector<int> inputs(200, 5);
        auto& in_order = mesh.start(map(inputs, fn<hold_a_second>, {.deadline = 1min}));
        mesh.sim.run_for(2s);
        mesh.grow_to(10);
        CHECK(in_order.finish() == inputs);
    }
    SECTION("whose results are read as they come") {
        auto& as_completed = mesh.start(count_completed(std::vector<int>(200, 5)));
        mesh.sim.run_for(2s);
        mesh.grow_to(10);
        CHECK(as_completed.finish() == 200);
    }
    SECTION("and changes to ranges") {
        const auto fifty_ms = [](int input) -> task<int> {
            co_await hold_worker_for(50ms);
            co_return input;
        };
        const std::vector<int> inputs(8000, 5);
        auto& running = mesh.start(map(inputs, fifty_ms));
        mesh.grow_to(mesh_size);
        CHECK(running.finish() == inputs);
        CHECK(made_by_caller(mesh, "serve_range") != 0);
    }
    CHECK(mesh.sim.now() - began < 60s);  // one peer needs 200 s or more
}

}  // namespace covey_test_sim_map_ranges
