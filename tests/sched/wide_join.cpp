// A join of very many children that wait for events keeps few of them in flight.
#include <covey/sched/pool.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <vector>

namespace covey_test_sched_wide_join {

using namespace covey;

struct counts {
    int started = 0;
    int finished = 0;
    int max_in_flight = 0;
};

/// Waits in the common queue, as a call does after its reply has arrived, until `min_started` children have started.
task<void> child(counts* seen, int min_started) {
    seen->max_in_flight = std::max(seen->max_in_flight, ++seen->started - seen->finished);
    co_await schedule();
    while (seen->started < min_started) co_await schedule();
    ++seen->finished;
}

task<counts> join_children(int count, int min_started) {
    counts seen;
    std::vector<task<void>> children(static_cast<std::size_t>(count));
    for (task<void>& each : children) each = child(&seen, min_started);
    co_await when_all(std::move(children));
    co_return seen;
}

TEST_CASE("a wide join finishes ready children before it starts all the others", "[sched]") {
    pool worker({.threads = 1});
    const counts seen = sync_wait(worker, join_children(20'000, 0));
    CHECK(seen.finished == 20'000);
    CHECK(seen.max_in_flight < 2'000);
}

TEST_CASE("a wide join starts every child even if none can finish before that", "[sched]") {
    pool worker({.threads = 1});
    CHECK(sync_wait(worker, join_children(5'000, 5'000)).max_in_flight == 5'000);
}

}  // namespace covey_test_sched_wide_join
