// Recordings on peers of one process, and the mistakes that they refuse.
#include "random_graph.hpp"

#include <covey/flow/detail/owners.hpp>
#include <covey/flow/detail/schedule.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <call/support.hpp>
#include <support/seeds.hpp>

#include <atomic>
#include <mutex>
#include <set>
#include <string>
#include <thread>

namespace covey_test_recording {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Contains;
using covey_test_call::group;
using covey_test_call::outcome_of;
using covey_test_random_graph::row;
using counter = flow::value<std::uint64_t>;
using number = flow::value<long>;

long add(long a, long b) { return a + b; }

TEST_CASE("random graphs give the serial result on one to eight peers, recorded or not", "[flow]") {
    const std::size_t size = GENERATE(1U, 2U, 3U, 5U, 8U);
    group peers(size, {}, size < 4 ? 2 : 1);
    covey_test::run_seeds(6, [&](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed << " on " << size << " peers");
        const flow::run_options options{.team = {.least = size}, .commit_period = seed % 2 == 0 ? 0s : 1s};
        CHECK(peers[0].run(covey_test_random_graph::check_recorded(10 * seed + size, options)));
        CHECK(peers[0].run(covey_test_random_graph::check_dataflow(10 * seed + size)));
    });
}

TEST_CASE("a loop ends when its value says so, and later calls see its state", "[flow]") {
    group peers(2);
    flow::recording graph;
    number before = graph.constant(0L), now = graph.constant(1L);
    const counter steps = graph.repeat(1000, std::tie(before, now), [&](counter) {
        before = std::exchange(now, graph.call(fn<add>, before, now));
        return graph.call([](long n, long limit) { return n > limit; }, now, 100);
    });
    const auto text = graph.call([](std::string_view name, long n) { return std::string(name) + std::to_string(n); }, "F=", now);
    CHECK(peers[0].run(graph.run(steps, before, text)) == std::tuple(11U, 89L, std::string("F=144")));
    CHECK(peers[0].run(graph.run(now)) == 144);
}

std::atomic<int> copies{0};
struct counted {
    counted() = default;
    counted(const counted& other) : items(other.items) { ++copies; }
    counted(counted&&) noexcept = default;
    counted& operator=(const counted&) = default;
    counted& operator=(counted&&) noexcept = default;
    ~counted() = default;

    template <class Archive>
    void serialize(Archive& archive) {
        archive(items);
    }
    std::vector<std::uint64_t> items;
};
counted append(counted to, std::uint64_t item) {
    to.items.push_back(item);
    return to;
}

TEST_CASE("a value that one call updates is never copied", "[flow]") {
    group peers(2);
    flow::recording graph;
    std::vector<flow::value<counted>> all(4);
    for (auto& each : all) each = graph.call([] { return counted(); });
    graph.repeat(50, std::tie(all), [&](counter i) {
        for (auto& each : all) each = graph.call(fn<append>, graph.call(fn<append>, each, i), 7);
    });
    copies = 0;
    const std::vector<counted> result = peers[0].run(graph.run(all));
    CHECK(copies == 0);
    CHECK(result.at(3).items.at(98) == 49);
}

std::atomic<std::uint64_t> latest{0};
std::atomic<int> starts{0};
std::mutex threads_mutex;
std::set<std::thread::id> threads;

long step(long sum, std::uint64_t i, int column) {
    if (i == 0 && column == 0) ++starts;
    latest = i;
    std::this_thread::sleep_for(200us);
    const std::lock_guard lock(threads_mutex);
    threads.insert(std::this_thread::get_id());
    return sum + static_cast<long>(i);
}

task<std::vector<long>> count_in_columns(std::uint64_t iterations, flow::run_options options) {
    flow::recording graph;
    std::vector<number> sums(6, graph.constant(0L));
    graph.repeat(iterations, std::tie(sums), [&](counter i) {
        for (std::size_t column = 0; column < sums.size(); ++column) sums[column] = graph.call(fn<step>, sums[column], i, column);
    });
    starts = 0;
    threads.clear();
    co_return co_await graph.run(options, sums);
}

TEST_CASE("a recording goes on from a commit when a peer dies", "[flow]") {
    group peers(3, {}, 1);
    latest = 0;
    const std::jthread death([&] {
        while (latest < 20) std::this_thread::sleep_for(1ms);
        peers[2].close();
    });
    CHECK(peers[0].run(count_in_columns(200, {.commit_period = 0s})) == std::vector<long>(6, 199L * 100));
    CHECK(starts == 1);
}

TEST_CASE("a recording starts again when all copies of its commit are lost", "[flow]") {
    group peers(2, {}, 1);
    latest = 0;
    const std::jthread death([&] {
        while (latest < 20) std::this_thread::sleep_for(1ms);
        peers[1].close();
    });
    const flow::run_options options{.team = {.patience = 1s, .replicas = 0}, .commit_period = 0s};
    CHECK(peers[0].run(count_in_columns(200, options)) == std::vector<long>(6, 199L * 100));
    CHECK(starts == 2);
}

TEST_CASE("a rank shares long calls among its threads, and a loop can be cancelled", "[flow]") {
    group peers(1, {}, 2);
    CHECK(peers[0].run(count_in_columns(200, {})) == std::vector<long>(6, 199L * 100));
    CHECK(threads.size() > 1);
    CHECK(outcome_of(peers[0], timeout(count_in_columns(UINT64_MAX, {}), 50ms)).code == errc::timed_out);
    CHECK(peers[0].drain(covey_test_call::patience));
}

std::atomic<int> slow_iterations{0};

long sleep_from_100000(long x, std::uint64_t i) {
    if (i >= 100'000) {
        ++slow_iterations;
        std::this_thread::sleep_for(100ms);
    }
    return x;
}

task<void> await_slow_iteration() {
    while (slow_iterations == 0) co_await schedule_after(1ms);
}

TEST_CASE("a loop whose iterations become slow can be cancelled after each", "[flow]") {
    group peers(1, {}, 2);
    flow::recording graph;
    number x = graph.constant(1L);
    graph.repeat(UINT64_MAX, std::tie(x), [&](counter i) { x = graph.call(fn<sleep_from_100000>, x, i); });
    peers[0].run(when_any(graph.run(x), await_slow_iteration()));
    CHECK(peers[0].drain(covey_test_call::patience));
    CHECK(slow_iterations < 50);
}

TEST_CASE("a copy of a loop's state or counter ends with its iteration", "[flow]") {
    flow::recording graph;
    number x = graph.constant(1L), previous = x;
    counter last;
    graph.repeat(3, std::tie(x), [&](counter i) {
        previous = x;
        last = i;
        x = graph.call(fn<add>, x, 1);
    });
    CHECK_THROWS_WITH(graph.call(fn<add>, x, previous), Contains("list its variable in the state"));
    CHECK_THROWS_WITH(graph.run(last), Contains("list its variable in the state"));
    previous = x;
    graph.repeat(3, std::tie(x, previous), [&](counter) { previous = std::exchange(x, graph.call(fn<add>, x, 1)); });
    group peers(2);
    CHECK(peers[0].run(graph.run(previous, x)) == std::tuple(6L, 7L));
}

TEST_CASE("a function's exception ends a recording", "[flow]") {
    group peers(2);
    flow::recording graph;
    std::vector<flow::value<row>> rows(2, graph.constant(row(100'000, 1)));
    const auto fail = [](const row& other, std::uint64_t i) { return i < 3 ? other : throw std::domain_error("the third step"); };
    graph.repeat(10, std::tie(rows), [&](counter i) { rows = {graph.call(fail, rows[1], i), graph.call(fail, rows[0], i)}; });
    CHECK_THAT(outcome_of(peers[0], graph.run({.team = {.least = 2}}, rows)).text, Contains("the third step"));
}

task<void> record_handle() {
    const object<int> handle = co_await put(1);
    flow::recording().constant(handle);
}

TEST_CASE("what a recording cannot repeat is refused with its cause", "[flow]") {
    flow::recording graph;
    number x = graph.constant(1L), y = graph.constant(2L);
    std::vector<number> some{x};
    long time = 0;
    const auto [body, cause] = GENERATE(table<int, std::string>({{0, "list its variable in the state"},
                                                                 {1, "the arguments of call 1"},
                                                                 {2, "the arguments of call 1"},
                                                                 {3, "the number of its calls"},
                                                                 {4, "1 values before an iteration, and 2 after"},
                                                                 {5, "inside another one"},
                                                                 {6, "belongs to another recording"},
                                                                 {7, "a value is empty"},
                                                                 {8, "below the count"},
                                                                 {9, "`run` is called inside"}}));
    const auto record = [&, which = body](counter) {
        if (which == 0) y = graph.call(fn<add>, y, 1);
        if (which == 1) some[0] = graph.call(fn<add>, x, ++time);
        if (which == 2) some[0] = graph.call(fn<add>, std::exchange(x, y), 1);
        if (which == 3 && time++ == 0) some[0] = graph.call(fn<add>, x, 1);
        if (which == 4) some.push_back(x);
        if (which == 5) graph.repeat(2, std::tie(), [](counter) {});
        if (which == 6) some[0] = flow::recording().constant(1L);
        if (which == 7) some[0] = {};
        if (which == 8) graph.call({2, 2}, fn<add>, x, 1);
        if (which == 9) static_cast<void>(graph.run(x));
    };
    CHECK_THROWS_WITH(graph.repeat(5, std::tie(some), record), Contains(cause));
    CHECK_THROWS_WITH(graph.call(fn<add>, x, 1), Contains("start a new one"));
}

TEST_CASE("a recording refuses handles", "[flow]") {
    group peers(1);
    CHECK_THAT(outcome_of(peers[0], record_handle()).text, Contains("holds a handle"));
}

/// Records without types, so that the plan can be examined.
flow::detail::recorded_graph stencil(std::uint32_t width) {
    using namespace flow::detail;
    recorder graph;
    std::vector<value_handle> cells(width, graph.add_constant(1, "0"));
    const auto find_state = [&] {
        std::vector<value_handle*> all;
        all.reserve(width);
        for (value_handle& each : cells) all.push_back(&each);
        return all;
    };
    graph.add_loop(9, 2, find_state, [&](value_handle) -> const value_handle* {
        const std::vector<value_handle> old = cells;
        for (std::uint32_t i = 0; i < width; ++i)
            cells[i] =
                graph.add_call({.kernel = 3, .inputs = {old[i == 0 ? 0 : i - 1].id, old[i].id, old[std::min(i + 1, width - 1)].id}}, 1);
        return nullptr;
    });
    return graph.finish(cells);
}

TEST_CASE("a stencil is divided into blocks, whose ranks send one value to each neighbour before they compute", "[flow]") {
    using namespace flow::detail;
    const recorded_graph graph = stencil(40);
    const std::vector<std::uint32_t> owners = owner_chooser(graph, 4).take();
    const stage_schedule steps = schedule_maker(graph, owners, 1, 1, 4).take();
    std::string plan;
    for (const planned_step& each : steps.body) {
        const bool runs = each.what == planned_step::kind::run;
        plan += (runs ? "run" : (each.what == planned_step::kind::send ? "to" : "from") + std::to_string(each.partner)) + ":" +
                std::to_string(each.items.size()) + " ";
    }
    CHECK(plan == "to0:1 to2:1 run:8 from0:1 from2:1 run:2 ");
}

}  // namespace covey_test_recording
