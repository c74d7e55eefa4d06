// An operation that is destroyed without being awaited breaks its group.
#include "ranks.hpp"

#include <covey/group/detail/group_state.hpp>

#include <array>
#include <string>

namespace covey_test_group_dropped {

using namespace covey_test_group_model;

/// Rank 1 stays in the group and calls nothing more, so only the drop can end the others' barrier.
task<void> drop_one(cpu_group* g, std::size_t which) {
    if (g->rank() != 1) {
        co_await g->barrier();
        co_return;
    }
    std::array<int, 1> data{};
    std::string text;
    switch (which) {
        case 0: static_cast<void>(g->all_reduce(data, sum)); break;
        case 1: static_cast<void>(g->scan(data, [](int a, int) { return a; })); break;
        case 2: static_cast<void>(g->send(data, 0)); break;
        case 3: static_cast<void>(g->receive(data, 0)); break;
        case 4: static_cast<void>(g->receive_any(data)); break;
        case 5: static_cast<void>(g->broadcast_value(text)); break;
        default: static_cast<void>(g->split(0)); break;
    }
    while (!g->state()->left()) co_await schedule_after(std::chrono::milliseconds(1));
    co_await g->barrier();
}

TEST_CASE("every rank learns which operation was dropped", "[group][dropped]") {
    const std::array names{"all_reduce", "scan", "a message", "a message", "a message", "broadcast", "split"};
    ranks three(3, GENERATE(layout::memory, layout::links));
    for (std::size_t i = 0; i < names.size(); ++i) {
        for (const std::string& each : three.run([i](cpu_group* g) { return drop_one(g, i); }))
            CHECK_THAT(each, Catch::Contains("rank 1 ") && Catch::Contains(std::string("without awaiting it: ") + names[i]));
    }
}

task<void> keep_barrier(cpu_group* g, cpu_group* kept, task<void>* barrier) {
    *barrier = g->barrier();
    *kept = std::move(*g);
    co_return;
}

TEST_CASE("an operation can be dropped after its peer is gone", "[group][dropped]") {
    cpu_group kept;
    task<void> barrier;
    ranks(1, layout::memory).check([&](cpu_group* g) { return keep_barrier(g, &kept, &barrier); });
    CHECK_FALSE(kept.state()->broken());
    barrier = {};
    CHECK(kept.state()->broken());
}

}  // namespace covey_test_group_dropped
