// A peer that leaves finishes what it has taken.
#include <call/support.hpp>

#include <covey/covey.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <thread>
#include <vector>

namespace covey_test_leaving {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

counter begun;
counter taken;
counter may_end;
/// Computes for a while, so that it is worth taking, then stays until it may end.
task<std::uint64_t> compute_and_stay(context& ctx, int) {
    begun.add();
    const auto until = std::chrono::steady_clock::now() + 5ms;
    while (std::chrono::steady_clock::now() < until) {}
    if (ctx.self() != ctx.caller()) taken.add();
    static_cast<void>(taken.reaches(1));  // or the caller could start every call before the other peer asks for one
    while (may_end.value() == 0) co_await schedule_after(1ms);
    co_return ctx.self().value;
}

}  // namespace covey_test_leaving

template struct covey::expose<covey_test_leaving::compute_and_stay>;

namespace covey_test_leaving {

TEST_CASE("who leaves finishes the calls that he has taken", "[place]") {
    peer_config config;
    config.threads = 2;
    group peers(2, config);
    begun.reset();
    taken.reset();
    may_end.reset();
    constexpr int calls = 60;
    std::vector<std::uint64_t> where;
    std::thread caller([&] {
        where = peers[0].run([]() -> task<std::vector<std::uint64_t>> {
            std::vector<task<std::uint64_t>> all;
            for (int i = 0; i < calls; ++i) all.push_back(remote(compute_and_stay, i));
            co_return co_await when_all(std::move(all));
        }());
    });
    REQUIRE(begun.reaches(calls));
    std::thread leaver([&] { peers[1].leave(); });
    // It has not left as long as they run: else they would be made again, and begin here. Without a call to finish it takes a second to leave.
    peers[0].run([]() -> task<void> { co_await schedule_after(2s); }());
    may_end.add();
    caller.join();
    leaver.join();
    CHECK(std::count(where.begin(), where.end(), peers.id(1).value) > 0);
    CHECK(begun.value() == calls);
    CHECK(peers[0].placement_statistics().again == 0);
}

}  // namespace covey_test_leaving
