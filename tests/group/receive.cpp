// Receives that begin before their send, come from any rank, or are cancelled.
#include "cancelled_receives.hpp"
#include "ranks.hpp"

#include <covey/task/when_any.hpp>

#include <array>
#include <vector>

namespace covey_test_group_receive {

using namespace covey_test_group_model;
using namespace std::chrono_literals;

task<void> time_out_at_random(cpu_group* g) {
    for (std::uint64_t i = 0; i < 3; ++i) co_await check_cancelled_receives(g, chosen_seed() + i, 1ms);
}

TEST_CASE("receives that time out lose no message on any transport", "[group][receive]") {
    ranks(3, GENERATE(layout::memory, layout::links, layout::hosts), 2).check(&time_out_at_random);
}

task<void> receive_first_and_await_last(cpu_group* g) {
    const std::size_t next = (g->rank() + 1) % g->size(), previous = (g->rank() + g->size() - 1) % g->size();
    for (const std::size_t count : {0U, 5U, 700'000U}) {
        const std::vector<int> out(count, static_cast<int>(g->rank()));
        std::vector<int> in(count, -1);
        task<void> receiving = g->receive(in, previous);
        co_await g->send(out, next);
        co_await g->barrier();
        co_await std::move(receiving);
        require(in == std::vector<int>(count, static_cast<int>(previous)), "the message arrives");
    }
}

TEST_CASE("a receive that was called lets its sender finish before it is awaited", "[group][receive]") {
    ranks(3, GENERATE(layout::memory, layout::links, layout::hosts), 2).check(&receive_first_and_await_last);
}

task<void> nothing() { co_return; }

/// The message is buffered, and its receive loses a race.
task<void> lose_staged_message(cpu_group* g, std::size_t next_count) {
    const std::array<int, 2> out{4, 2};
    std::vector<int> lost(2), in(next_count);
    task<void> loser = g->receive(lost, 0);
    co_await g->send(out, 0);
    co_await when_any(nothing(), std::move(loser));
    co_await g->receive(in, 0);
    require(lost[0] == 0 && in[0] == 4 && in[1] == 2, "the next receive gets the message");
}

TEST_CASE("a buffered message outlives a receive that loses a race", "[group][receive]") {
    ranks one(1, layout::memory);
    one.check([](cpu_group* g) { return lose_staged_message(g, 2); });
    CHECK_THAT(one.run([](cpu_group* g) { return lose_staged_message(g, 3); })[0],
               Catch::Contains("sent a message of 2 ") && Catch::Contains("expects a message of 3 "));
}

task<void> wait_alone(cpu_group* g) {
    std::array<int, 1> in{};
    if (g->rank() == 0) co_await g->receive_any(in);
}

TEST_CASE("a receive from any rank fails once all others have left", "[group][receive]") {
    CHECK_THAT(ranks(3, GENERATE(layout::memory, layout::links)).run(&wait_alone)[0], Catch::Contains("has left it"));
}

}  // namespace covey_test_group_receive
