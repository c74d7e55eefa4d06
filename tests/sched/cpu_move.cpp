// Leaving CPU time to another process.
#include <covey/sched/concurrency.hpp>
#include <covey/sched/detail/cpu_move.hpp>
#include <covey/sched/detail/spin_budget.hpp>

#include <catch2/catch.hpp>

#include <thread>
#include <vector>

namespace covey_test_sched_cpu_move {

using namespace covey::detail;
using namespace std::chrono_literals;

cpu_set_t affinity() {
    cpu_set_t mask;
    CPU_ZERO(&mask);
    sched_getaffinity(0, sizeof mask, &mask);
    return mask;
}

TEST_CASE("a thread moves only within its affinity mask, and keeps that", "[cpu_move]") {
    const bool is_pinned = GENERATE(false, true);
    bool has_moved = false, has_moved_to_taken = true;
    cpu_set_t before, after;
    std::thread([&] {
        const std::uint32_t mark = cpu_mark();
        if (is_pinned) {
            CPU_ZERO(&before);
            CPU_SET(mark - 1, &before);
            sched_setaffinity(0, sizeof before, &before);
        }
        before = affinity();
        std::vector<std::uint32_t> taken{0, mark, UINT32_MAX};
        has_moved = move_to_other_cpu(taken);
        for (std::uint32_t each = 1; each <= CPU_SETSIZE; ++each) taken.push_back(each);
        has_moved_to_taken = move_to_other_cpu(taken);
        after = affinity();
    }).join();
    CHECK(has_moved == (!is_pinned && covey::available_cpus() > 1));
    CHECK_FALSE(has_moved_to_taken);
    CHECK(CPU_EQUAL(&before, &after));
}

TEST_CASE("attempts to move become rare while a CPU stays shared", "[cpu_move]") {
    cpu_mover mover;
    auto now = cpu_mover::clock::now();
    int attempts = 0;
    for (const auto end = now + 10s; now < end; now += 10us) attempts += mover.is_due(now) ? 1 : 0;
    CHECK((attempts >= 100 && attempts <= 115));
    now += 1s;
    CHECK(mover.is_due(now));
    CHECK(mover.is_due(now + 100us));
}

TEST_CASE("under a CPU limit, long spins take a twentieth of the time", "[cpu_move]") {
    const std::chrono::microseconds wait = GENERATE(5us, 30us, 100us);
    spin_budget budget;
    auto now = spin_budget::clock::now();
    int waits = 0, spins = 0;
    for (const auto end = now + 10s; now < end; now += wait, ++waits) {
        if (budget.is_spent(now)) continue;
        ++spins;
        budget.charge(wait - spin_budget::free_time, now + wait);
    }
    if (wait < spin_budget::free_time) {
        CHECK(spins == waits);
    } else {
        CHECK(spins * (wait - spin_budget::free_time) / 1.0s == Approx(0.5).margin(0.01));
    }
    // A thread that was throttled in a spin does not pay for that time.
    now += 1s;
    budget.charge(50ms, now);
    CHECK_FALSE(budget.is_spent(now));
}

}  // namespace covey_test_sched_cpu_move
