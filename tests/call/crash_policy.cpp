// Where a call runs after crashes, and when it fails.
#include <covey/call/detail/crash_policy.hpp>

#include <catch2/catch.hpp>

#include <random>

namespace covey_test_call_crash_policy {

using covey::detail::crash_policy;
using placement = crash_policy::placement;
using role = covey::crash_error::role;
using verdict = crash_policy::verdict;

TEST_CASE("a call that may have caused a crash is retried alone, once", "[call][crash]") {
    crash_policy policy;
    CHECK(policy.on_crash(GENERATE(role::culprit, role::only_call, role::unknown)) == verdict::free_retry);
    CHECK(policy.next_placement() == placement::alone);
    CHECK(policy.on_crash(role::bystander) == verdict::free_retry);
    CHECK(policy.on_crash(GENERATE(role::culprit, role::only_call)) == verdict::fail);
}

TEST_CASE("a call that is lost twice avoids the main peer", "[call][crash]") {
    crash_policy policy;
    CHECK(policy.on_loss(false) == verdict::retry);
    CHECK(policy.next_placement() == placement::anywhere);
    CHECK(policy.on_loss(false) == verdict::retry);
    CHECK(policy.next_placement() == placement::avoid_main);
    CHECK_FALSE(policy.is_suspect());
}

TEST_CASE("any sequence of crashes ends, and keeps suspects alone", "[call][crash]") {
    for (unsigned seed = 1; seed <= 500; ++seed) {
        CAPTURE(seed);
        std::mt19937 random(seed);
        crash_policy policy;
        bool is_innocent = true;
        for (int crashes = 1;; ++crashes) {
            const role next = random() % 3 != 0 ? role::bystander : static_cast<role>(random() % 5);
            is_innocent = is_innocent && next == role::bystander;
            if (policy.on_crash(next) == verdict::fail) {
                REQUIRE((!is_innocent || crashes == crash_policy::max_crashes));
                break;
            }
            if (random() % 4 == 0) policy.on_loss(random() % 2 == 0);
            REQUIRE(crashes < crash_policy::max_crashes);
            REQUIRE(policy.is_suspect() == !is_innocent);
            REQUIRE(policy.next_placement() >= (is_innocent ? placement::avoid_main : placement::alone));
        }
    }
}

}  // namespace covey_test_call_crash_policy
