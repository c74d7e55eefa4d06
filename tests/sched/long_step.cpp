#include <covey/core/detail/long_step.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/work.hpp>

#include <catch2/catch.hpp>

#include <atomic>
#include <chrono>
#include <thread>

namespace covey_test_sched_long_step {

using namespace covey;
using namespace std::chrono_literals;

std::atomic<int> begun{0};
std::atomic<bool> has_fired{false};

bool eventually(const auto& condition) {
    for (int i = 0; i < 30'000 && !condition(); ++i) std::this_thread::sleep_for(1ms);
    return condition();
}

struct holding_step : work_item {
    holding_step() noexcept : work_item(&run) {}
    static void run(work_item* self) {
        const covey::detail::long_step step(*static_cast<holding_step*>(self)->on);
        ++begun;
        eventually([] { return has_fired.load(); });
        --begun;
    }
    pool* on = nullptr;
};

TEST_CASE("timers and control work run while long steps hold the worker and the standby thread", "[sched]") {
    holding_step steps[3];
    timer tick([](timer&) noexcept { has_fired = begun == 3; });
    pool workers({.threads = 1, .standby_thread = true});
    for (holding_step& each : steps) {
        each.on = &workers;
        workers.control().post(each.handle());
    }
    REQUIRE(eventually([] { return begun == 3; }));
    workers.arm(tick, workers.now() + 1ms);
    CHECK(eventually([] { return has_fired.load(); }));
}

}  // namespace covey_test_sched_long_step
