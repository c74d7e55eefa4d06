#include <covey/core/random.hpp>
#include <covey/sched/detail/running_clock.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/timeout.hpp>

#include <catch2/catch.hpp>

#include <atomic>

namespace covey_test_sched_running_clock {

using namespace covey;
using namespace std::chrono_literals;

TEST_CASE("the running clock counts running time, one second of a pause and nothing of a hold", "[sched][pause]") {
    time_point source{1h};
    detail::running_clock clock([&source] { return source; });
    source += 1h;
    REQUIRE(clock.now() == source);

    random_source random(1);
    time_point expected = source;
    for (int i = 0; i < 1000; ++i) {
        const bool hold = random.below(4) == 0;
        const duration gap = std::chrono::milliseconds(random.below(2) == 0 ? random.below(800) : random.below(100'000));
        clock.beat(hold);
        source += gap;
        if (!hold) expected += std::min<duration>(gap, 1s);
        if (random.below(2) == 0) REQUIRE(clock.now() == expected);
    }
}

TEST_CASE("the running clock advances for a caller that polls it without beats", "[sched][pause]") {
    time_point source{1h};
    detail::running_clock clock([&source] { return source; });
    clock.beat(false);
    for (int i = 0; i < 10'000; ++i) {
        source += 1ms;
        clock.now();
    }
    CHECK(clock.skipped() < 100ms);
}

task<void> nap(duration span) { co_await schedule_after(span); }

TEST_CASE("while a pool's clock is held, sleeps end and timeouts wait", "[sched][pause]") {
    std::atomic<bool> is_paused{true};
    pool workers({.threads = 1, .skip_pauses = true});
    workers.hold_clock_while([&is_paused] { return is_paused.load(); });
    sync_wait(workers, nap(110ms));
    const time_point held = workers.now();
    CHECK_NOTHROW(sync_wait(workers, timeout(nap(150ms), 1ms)));
    CHECK(workers.now() == held);
    is_paused = false;
    CHECK_THROWS_AS(sync_wait(workers, timeout(nap(1h), 1ms)), error);
    CHECK(workers.skipped_time() >= 150ms);
}

}  // namespace covey_test_sched_running_clock
