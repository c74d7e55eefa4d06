// Workers whose calls compute in another process admit no further calls, however long that takes.
#include <covey/place/detail/admission.hpp>

#include <catch2/catch.hpp>

namespace covey_test_occupied_workers {

using namespace std::chrono_literals;

TEST_CASE("occupied workers admit no calls, and the window does not grow past them") {
    covey::detail::admission gate(2);
    covey::time_point now{};
    gate.occupy(1);
    for (int round = 0; round < 8; ++round) {
        REQUIRE(gate.admit(now += 10ms));
        CHECK(gate.free_tickets() == 1);
        gate.start(now);  // a call that stays suspended
    }
    gate.occupy(1);
    CHECK(gate.free_tickets() == 0);
    CHECK_FALSE(gate.admit(now += 1h));
    gate.occupy(-2);
    CHECK(gate.admit(now += 1h));
}

}  // namespace covey_test_occupied_workers
