// Receives that begin before their send, come from any rank, or are cancelled.
#include "cancelled_receives.hpp"
#include "ranks.hpp"

#include <covey/group/detail/message_matcher.hpp>
#include <covey/task/when_any.hpp>

#include <array>
#include <vector>

namespace covey_test_group_receive {

using namespace covey_test_group_model;
using namespace std::chrono_literals;
using covey::detail::group_ops::message_matcher;
using covey::detail::group_ops::operation_key;

operation_key message_from(std::uint32_t rank, std::uint64_t number) { return {number, rank, 0, operation_key::role::receiver}; }

TEST_CASE("a cancelled receive passes its message to the next one", "[group][receive]") {
    covey::detail::group_ops::mailbox box;
    message_matcher matcher(box);
    const auto first = matcher.post({}, 1, 0);
    const auto second = matcher.post({}, message_matcher::any_rank, 0);
    const auto third = matcher.post({}, 1, 0);
    CHECK(matcher.poll(first) == message_matcher::status::absent);
    for (std::uint64_t number = 0; number < 3; ++number) matcher.note_arrival(message_from(1, number));
    CHECK(matcher.poll(second) == message_matcher::status::arriving);
    CHECK(matcher.take_due() == std::set{message_from(1, 2)});

    matcher.cancel(first);
    const auto fourth = matcher.post({}, message_matcher::any_rank, 0);
    std::uint64_t number = 0;
    for (const auto each : {second, third, fourth}) {
        REQUIRE(matcher.poll(each) == message_matcher::status::ready);
        CHECK(matcher.take(each).key == message_from(1, number++));
    }
    matcher.note_arrival(message_from(1, 2));
    CHECK(matcher.poll(matcher.post({}, message_matcher::any_rank, 0)) == message_matcher::status::absent);
}

TEST_CASE("receives from any rank serve the senders in the order of arrival", "[group][receive]") {
    covey::detail::group_ops::mailbox box;
    message_matcher matcher(box);
    const std::array arrivals{message_from(2, 0), message_from(0, 0), message_from(2, 1), message_from(1, 0)};
    for (const operation_key& each : arrivals) matcher.note_arrival(each);
    for (const operation_key& each : arrivals) {
        const auto receive = matcher.post({}, message_matcher::any_rank, 0);
        REQUIRE(matcher.poll(receive) == message_matcher::status::ready);
        CHECK(matcher.take(receive).key == each);
    }
}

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

/// The message is staged, and its receive loses a race.
task<void> lose_staged_message(cpu_group* g, std::size_t next_count) {
    const std::array<int, 2> out{4, 2};
    std::vector<int> lost(2), in(next_count);
    task<void> loser = g->receive(lost, 0);
    co_await g->send(out, 0);
    co_await when_any(nothing(), std::move(loser));
    co_await g->receive(in, 0);
    require(lost[0] == 0 && in[0] == 4 && in[1] == 2, "the next receive gets the message");
}

TEST_CASE("a staged message outlives a receive that loses a race", "[group][receive]") {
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
