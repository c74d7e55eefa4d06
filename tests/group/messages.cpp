// Sends that need no matching receive, exchanges, and buffers with gaps.
#include "random_program.hpp"
#include "ranks.hpp"

#include <covey/group/detail/transport.hpp>
#include <covey/task/when_all.hpp>

#include <support/bin_dir.hpp>
#include <support/seeds.hpp>
#include <support/skip.hpp>

#include <array>
#include <atomic>
#include <cstdio>
#include <filesystem>
#include <numeric>
#include <vector>

namespace covey_test_group_messages {

using namespace covey_test_group_model;
using namespace std::chrono_literals;
using covey_test_group_model::layout;
using numbers = std::vector<std::uint32_t>;

numbers counting(std::size_t count, std::size_t first) {
    numbers all(count);
    std::iota(all.begin(), all.end(), static_cast<std::uint32_t>(first));
    return all;
}

task<void> send_before_receiving(cpu_group* g) {
    const std::size_t next = (g->rank() + 1) % g->size(), previous = (g->rank() + g->size() - 1) % g->size();
    for (const std::size_t count : {0U, 1U, 9000U, 70'000U, 3'000'000U}) {
        numbers data = counting(count, g->rank());
        co_await g->send(data, next, 1);
        std::ranges::fill(data, 7);
        co_await g->send(data, next, 2);
        co_await g->barrier();
        co_await g->receive(data, previous, 2);
        require(data == numbers(count, 7), "the second message");
        co_await g->receive(data, previous, 1);
        require(data == counting(count, previous), "the first message");
    }
}

TEST_CASE("a send needs no matching receive, at any size", "[group][messages]") {
    ranks(GENERATE(1U, 3U), GENERATE(layout::memory, layout::links, layout::hosts), 2).check(&send_before_receiving);
}

task<void> await_send_last(cpu_group* g, std::size_t count) {
    numbers data = counting(count, g->rank());
    task<void> sending;
    if (g->rank() == 0) sending = g->send(data, 1);
    if (g->rank() == 1) co_await g->receive(data, 0);
    co_await g->barrier();
    if (sending) co_await std::move(sending);
    require(data == counting(count, 0), "the message");
}

TEST_CASE("a send goes on while its rank awaits something else, at any size", "[group][messages]") {
    const std::size_t count = GENERATE(1U, 3'000'000U);
    ranks(2, GENERATE(layout::memory, layout::links)).check([count](cpu_group* g) { return await_send_last(g, count); });
}

/// The first peer sends and leaves the mesh. The other receives only after that.
task<void> outlive_sender(ranks* all, std::size_t count, std::atomic<bool>* is_received) {
    const cpu_group g = co_await cpu_group::join("leaves", 2, patience);
    numbers data = counting(count, 5);
    if (g.members()[g.rank()] == (*all)[0].id()) {
        for (int i = 0; i < 3; ++i) co_await g.send(data, 1 - g.rank());
        co_return;
    }
    while ((*all)[1].members().size() != 1) co_await schedule_after(5ms);
    for (int i = 0; i < 3; ++i) {
        std::ranges::fill(data, 0);
        co_await g.receive(data, 1 - g.rank());
        require(data == counting(count, 5), "the message");
    }
    *is_received = true;
}

TEST_CASE("a message is delivered after its sender has left the mesh", "[group][messages]") {
    const std::size_t count = GENERATE(1U, 2'000'000U);
    ranks two(2, GENERATE(layout::memory, layout::links));
    std::atomic<bool> is_received{false};
    const std::jthread sender([&] {
        two[0].run(outlive_sender(&two, count, &is_received));
        two[0].leave();
    });
    two[1].run(outlive_sender(&two, count, &is_received));
    CHECK(is_received);
}

task<void> produce(cpu_group* g, std::size_t count, std::size_t messages) {
    numbers data(count);
    for (std::size_t i = 0; i < messages; ++i) {
        data.back() = static_cast<std::uint32_t>(i);
        co_await g->send(data, g->size() - 1);
    }
}

constexpr std::size_t budget = 2 << 20, window = detail::group_ops::inbox::min_window;

/// Begins once the inbox is over its budget.
task<void> consume_late(cpu_group* g, std::size_t count, std::size_t messages) {
    detail::group_ops::inbox& own = g->state()->links().incoming();
    while (own.buffered() < budget + window / 2) co_await schedule_after(1ms);
    co_await schedule_after(50ms);
    numbers data(count);
    for (std::size_t i = 0; i < messages; ++i) {
        require(own.buffered() <= budget + window, "the buffers are bounded");
        co_await g->receive(data, 0);
        require(data.back() == i, "the order");
    }
}

task<void> outrun_receiver(cpu_group* g, std::size_t count) {
    const std::size_t messages = 3 * (budget + window) / detail::group_ops::inbox::cost_of(4 * count) + 1;
    std::vector<task<void>> all;
    if (g->rank() == 0) all.push_back(produce(g, count, messages));
    if (g->rank() == g->size() - 1) all.push_back(consume_late(g, count, messages));
    co_await when_all(std::move(all));
}

TEST_CASE("beyond the memory budget, a sender waits for its receiver", "[group][messages]") {
    const std::size_t count = GENERATE(1000U, 300'000U, 2'500'000U);
    const auto [n, how] = GENERATE(std::pair(1U, layout::memory), std::pair(2U, layout::memory), std::pair(2U, layout::links));
    ranks(n, how, 1, budget).check([count](cpu_group* g) { return outrun_receiver(g, count); });
}

task<void> leave_message(cpu_group* g) {
    const std::array<int, 1> data{};
    if (g->rank() == 1) co_await g->send(data, 0, 9);
    co_await g->barrier();
    if (g->rank() == 0) co_return;
    while (!g->state()->broken()) co_await schedule_after(1ms);
    co_await g->barrier();
}

TEST_CASE("a rank that leaves without receiving a message breaks the group", "[group][messages]") {
    const std::vector<std::string> errors = ranks(2, GENERATE(layout::memory, layout::links)).run(&leave_message);
    CHECK_THAT(errors[1], Catch::Contains("without receiving a message of rank 1 with tag 9"));
}

/// Each rank has a grid with a ghost column on both sides.
task<void> exchange_columns(cpu_group* g, std::size_t rows) {
    constexpr std::size_t width = 5;
    const std::size_t right = (g->rank() + 1) % g->size(), left = (g->rank() + g->size() - 1) % g->size();
    numbers grid = counting(rows * width, 1000 * g->rank()), expected = grid;
    const auto column = [&](std::size_t x) { return strided(grid.data() + x, rows, width); };
    task<void> rightwards = g->exchange(column(3), right, column(0), left, 0);
    co_await when_all(std::move(rightwards), g->exchange(column(1), left, column(4), right, 1));
    co_await g->exchange(column(2), right, left);
    for (std::size_t y = 0; y < rows; ++y) {
        expected[y * width] = static_cast<std::uint32_t>(1000 * left + y * width + 3);
        expected[y * width + 2] = static_cast<std::uint32_t>(1000 * left + y * width + 2);
        expected[y * width + 4] = static_cast<std::uint32_t>(1000 * right + y * width + 1);
    }
    require(grid == expected, "the columns");

    try {
        co_await g->exchange(column(1), right, strided(grid.data(), rows, width, 2), left);
        require(false, "the buffers overlap");
    } catch (const error& e) {
        require(e.code() == errc::bad_argument, "the overlap is refused");
    }
    co_await g->exchange(grid, right, left);
    co_await g->exchange(grid, left, right);
    require(grid == expected, "there and back in place");
}

TEST_CASE("ranks exchange the columns of a grid, also in place", "[group][messages]") {
    const std::size_t rows = GENERATE(3U, 100'000U);
    ranks(GENERATE(1U, 3U), GENERATE(layout::memory, layout::links), 2).check([rows](cpu_group* g) { return exchange_columns(g, rows); });
    std::array<int, 4> few{};
    CHECK_THROWS_AS(strided(few.data(), 2, 1, 2), error);
}

task<void> stop_exchange(cpu_group* g) {
    std::array<int, 1> data{};
    if (g->rank() == 0) co_await timeout(g->exchange(data, 1, 1), 20ms);
    co_await g->barrier();
}

TEST_CASE("an exchange that is stopped breaks the group", "[group][messages]") {
    CHECK_THAT(ranks(2, layout::memory).run(&stop_exchange)[1], Catch::Contains("was asked to stop during an exchange"));
}

task<void> run_programs(cpu_group* g, std::vector<std::string>* lines) {
    std::vector<std::uint64_t> seeds;
    covey_test::run_seeds(covey_test_group_program::usual_seeds, [&](std::uint64_t seed) { seeds.push_back(seed); });
    for (const std::uint64_t seed : seeds) {
        std::string line = co_await covey_test_group_program::run(g, seed);
        if (g->rank() == 0) lines->push_back(std::move(line));
    }
}

TEST_CASE("random programs of messages and collectives give the same results as on Open MPI", "[group][messages][model]") {
    const std::string program = covey_test::in_bin_dir("group_on_mpi");
    if (!std::filesystem::exists(program)) return covey_test::skip("needs libopenmpi-dev and openmpi-bin, and a build without sanitizers");
    const std::size_t n = GENERATE(2U, 3U, 5U);
    const std::string command =
        "mpirun --allow-run-as-root --oversubscribe --bind-to none --mca pml ob1 --mca osc sm --mca btl self,vader "
        "--mca oob_tcp_if_include lo --mca mpi_yield_when_idle 1 -n " +
        std::to_string(n) + " '" + program + "' < /dev/null";
    FILE* const output = popen(command.c_str(), "r");
    REQUIRE(output != nullptr);
    std::vector<std::string> expected;
    for (std::array<char, 512> line{}; std::fgets(line.data(), line.size(), output) != nullptr;) expected.emplace_back(line.data());
    REQUIRE(pclose(output) == 0);
    for (const layout how : {layout::memory, layout::links, layout::hosts}) {
        std::vector<std::string> lines;
        ranks(n, how, 2).check([&](cpu_group* g) { return run_programs(g, &lines); });
        CHECK(lines == expected);
    }
}

}  // namespace covey_test_group_messages
