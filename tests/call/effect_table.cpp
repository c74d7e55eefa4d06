// An attempt is either permitted an effect or replaced, never both.
#include <covey/call/detail/effect_table.hpp>

#include <catch2/catch.hpp>

#include <thread>

namespace covey_test_effect_table {

using covey::detail::attempt_guard;
using covey::detail::effect_table;

TEST_CASE("an attempt gets the same answer after it has failed", "[call][effects]") {
    effect_table table;
    attempt_guard guard;
    const std::uint64_t first = table.take_numbers(2), second = first + 1;
    guard.begin(table, first, {});
    REQUIRE(guard.try_revoke());
    CHECK_FALSE(table.decide(first).is_permitted);

    guard.begin(table, second, {7, 8});
    CHECK_FALSE(table.decide(first).is_permitted);
    CHECK(table.decide(second).is_permitted);
    CHECK_FALSE(guard.try_revoke());
    guard.end(false);
    CHECK(table.decide(second).is_permitted);
    CHECK(table.decide(second).enclosing.number == 8);
}

TEST_CASE("a permit and a revocation that race have one winner", "[call][effects]") {
    effect_table table;
    for (int i = 0; i < 200; ++i) {
        attempt_guard guard;
        const std::uint64_t number = table.take_numbers(1);
        guard.begin(table, number, {});
        bool is_permitted = false;
        std::thread asking([&] { is_permitted = table.decide(number).is_permitted; });
        if (i % 2 == 0) std::this_thread::yield();
        const bool is_revoked = guard.try_revoke();
        asking.join();
        REQUIRE(is_permitted != is_revoked);
    }
}

}  // namespace covey_test_effect_table
