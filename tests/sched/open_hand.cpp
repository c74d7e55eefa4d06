#include <covey/sched/detail/open_hand.hpp>

#include <covey/sched/concurrency.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>

#include <catch2/catch.hpp>

#include <atomic>
#include <chrono>
#include <thread>

namespace covey_test_open_hand {

using namespace covey;
using namespace std::chrono_literals;
using detail::open_hand;

/// Never resumed: any address will do.
std::coroutine_handle<> work(std::size_t n) { return std::coroutine_handle<>::from_address(reinterpret_cast<void*>(16 * (n + 1))); }

TEST_CASE("an open hand takes one piece of work, a closed one none", "[sched][open_hand]") {
    open_hand hand;
    CHECK_FALSE(hand.put(work(1)));
    REQUIRE(hand.open());
    CHECK_FALSE(hand.open());  // for somebody else
    CHECK_FALSE(hand.has_work());
    CHECK_FALSE(hand.close());
    REQUIRE(hand.open());
    CHECK(hand.put(work(1)));
    CHECK_FALSE(hand.put(work(2)));
    CHECK(hand.has_work());
    CHECK_FALSE(hand.open());
    CHECK(hand.close() == work(1));
    CHECK_FALSE(hand.put(work(3)));
}

TEST_CASE("what is put into a hand that opens and closes is taken exactly once", "[sched][open_hand][serial][timeout=400]") {
    constexpr std::size_t each = 20'000;
    open_hand hand;
    std::atomic<std::size_t> sum{0}, givers{2};
    std::vector<std::thread> threads;
    for (std::size_t t = 0; t < 2; ++t) {
        threads.emplace_back([&, t] {
            for (std::size_t i = 0; i < each; ++i) {
                while (!hand.put(work(t * each + i))) std::this_thread::yield();
            }
            --givers;
        });
    }
    std::size_t taken = 0;
    while (givers != 0 || taken != 2 * each) {
        REQUIRE(hand.open());
        for (int i = 0; i < 100 && !hand.has_work(); ++i) std::this_thread::yield();
        if (const auto got = hand.close()) {
            ++taken;
            sum += reinterpret_cast<std::uintptr_t>(got.address()) / 16 - 1;
        }
    }
    for (std::thread& t : threads) t.join();
    CHECK(taken == 2 * each);
    CHECK(sum == each * (2 * each - 1));
}

struct child_end {
    std::thread::id thread;
    std::chrono::steady_clock::time_point when;
};
task<void> compute_until(std::chrono::steady_clock::time_point end, child_end& out) {
    out.thread = std::this_thread::get_id();
    do {
        out.when = std::chrono::steady_clock::now();
    } while (out.when < end);
    co_return;
}

/// Whether the parent went on where it awaited although the child that ended last ran elsewhere.
task<bool> comes_home() {
    const std::thread::id home = std::this_thread::get_id();
    const auto begin = std::chrono::steady_clock::now();
    child_end a, b;
    co_await when_all(compute_until(begin + 100us, a), compute_until(begin + 110us, b));
    co_return a.thread == home&& b.thread != home&& b.when - a.when > 5us && std::this_thread::get_id() == home;
}

TEST_CASE("a parent goes on where it awaited if that worker has nothing to do", "[sched][open_hand][serial]") {
    if (available_cpus() < 2) {
        WARN("skipped: with one CPU no worker searches, so none has an open hand");
        return;
    }
    pool two({.threads = 2});
    const int times = sync_wait(two, []() -> task<int> {
        int n = 0;
        // It takes both CPUs at the same time, which others may use, too.
        const auto last = std::chrono::steady_clock::now() + 60s;
        while (n < 10 && std::chrono::steady_clock::now() < last) n += co_await comes_home();
        co_return n;
    }());
    CHECK(times == 10);
}

}  // namespace covey_test_open_hand
