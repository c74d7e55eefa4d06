// What collectives do with their input at the call.
#include "ranks.hpp"

#include <support/stderr.hpp>

namespace covey_test_group_inputs {

using namespace covey_test_group_model;
using covey_test_group_model::layout;

task<void> borrow_and_own(cpu_group* g, std::size_t size) {
    std::vector<int> mine(size, 1), gathered(2 * size), received(size);
    const std::size_t other = 1 - g->rank();
    task<void> gathering = g->gather(mine, gathered);
    std::ranges::fill(mine, 2);
    task<void> sending = g->send(std::vector<int>(size, 3), other);
    task<void> receiving = g->receive(received, other);
    co_await std::move(gathering);
    co_await std::move(sending);
    co_await std::move(receiving);
    require(g->rank() != 0 || gathered == std::vector<int>(2 * size, 2), "gather");
    require(received == std::vector<int>(size, 3), "send");
}

TEST_CASE("an operation borrows a named buffer and keeps a temporary one, at any size", "[group]") {
    const std::size_t size = GENERATE(2U, 100'000U);
    ranks(2, GENERATE(layout::memory, layout::links)).check([size](cpu_group* g) { return borrow_and_own(g, size); });
}

bool is_refused(function_ref<task<void>()> call) {
    try {
        const task<void> accepted = call();
    } catch (const error& e) {
        return e.code() == errc::bad_argument;
    }
    return false;
}

task<void> exchange_halves(cpu_group* g, std::size_t size) {
    std::vector<int> all(2 * size, static_cast<int>(g->rank()));
    const std::span<int> out = std::span(all).first(size), in = std::span(all).last(size), across = std::span(all).subspan(size - 1, 2);
    const std::size_t other = 1 - g->rank();
    task<void> sending = g->send(out, other);
    require(is_refused([&] { return g->receive(across, other); }), "a receive into a pending send's buffer");
    task<void> receiving = g->receive(in, other);
    require(is_refused([&] { return g->send(in.last(1), other); }), "a send from a pending receive's buffer");
    co_await std::move(sending);
    co_await std::move(receiving);
    // Both have ended, although their tasks still exist.
    co_await when_all(g->send(in, other), g->receive(out, other));
    require(in.back() == static_cast<int>(other) && out.back() == static_cast<int>(g->rank()), "the exchanges");
}

TEST_CASE("a send and a receive cannot share a buffer, at any size", "[group]") {
    const std::size_t size = GENERATE(2U, 300'000U);
    ranks(2, layout::memory).check([size](cpu_group* g) { return exchange_halves(g, size); });
}

task<void> join_and_go_on(ranks* all) {
    cpu_group g = co_await cpu_group::join("halves", 2, patience);
    co_await g.barrier();
    if (g.members()[g.rank()] != (*all)[0].id()) co_return;
    while ((*all)[0].members().size() != 1) co_await schedule_after(std::chrono::milliseconds(10));
    g = co_await g.again(patience);
}

TEST_CASE("without a single main peer, a group warns when it goes on without half of its ranks", "[group]") {
    ranks peers(2, layout::links);
    const std::string errors = covey_test::stderr_of([&] {
        std::thread leaving([&] {
            peers[1].run(join_and_go_on(&peers));
            peers[1].close();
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
