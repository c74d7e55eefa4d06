// What collectives do with their input at the call.
#include "ranks.hpp"

#include <support/stderr.hpp>

namespace covey_test_group_inputs {

using namespace covey_test_group_model;
using covey_test_group_model::layout;

task<void> reuse_buffer(cpu_group* g) {
    std::vector<int> mine(2, 1), gathered(4), exchanged(2), received(2);
    const std::size_t other = 1 - g->rank();
    task<void> gathering = g->gather(mine, gathered);
    mine.assign(2, 2);
    task<void> exchanging = g->all_to_all(mine, exchanged);
    mine.assign(2, 3);
    task<void> sending = g->send(mine, other);
    mine.assign(2, 4);
    co_await std::move(gathering);
    co_await std::move(exchanging);
    task<void> receiving = g->receive(received, other);
    co_await std::move(sending);
    co_await std::move(receiving);
    require(g->rank() != 0 || gathered == std::vector<int>(4, 1), "gather");
    require(exchanged == std::vector<int>(2, 2), "all_to_all");
    require(received == std::vector<int>(2, 3), "send");
}

TEST_CASE("a collective sends its input as it was at the call", "[group]") {
    ranks(2, GENERATE(layout::memory, layout::links)).check(reuse_buffer);
}

task<void> join_and_go_on(ranks* all) {
    cpu_group g = co_await cpu_group::join("halves", 2, patience);
    co_await g.barrier();
    if (g.members()[g.rank()] != (*all)[0].id()) co_return;
    while ((*all)[0].members().size() != 1) co_await schedule_after(std::chrono::milliseconds(10));
    g = co_await g.again(patience);
}

TEST_CASE("a group warns when it goes on without half of its ranks", "[group]") {
    ranks peers(2, layout::links);
    const std::string errors = covey_test::stderr_of([&] {
        std::thread leaving([&] {
            peers[1].run(join_and_go_on(&peers));
            peers[1].leave();
        });
        peers[0].run(join_and_go_on(&peers));
        leaving.join();
    });
    CHECK_THAT(errors, Catch::Contains("goes on without 1 of its 2 ranks"));
}

struct labelled {
    double score = 0;
    std::string_view label;
};

task<void> broadcast_labels(cpu_group* g) {
    std::vector<labelled> all(3);
    all[2].label = "last";
    bool is_refused = false;
    try {
        co_await g->broadcast(all, g->rank());
    } catch (const error& e) {
        is_refused = e.code() == errc::bad_argument;
    }
    require(is_refused, "broadcast");
}

TEST_CASE("a collective refuses elements that hold an address", "[group]") {
    if (wire::detail::knows_pointers) ranks(2, layout::memory).check(broadcast_labels);
}

}  // namespace covey_test_group_inputs
