#include <covey/core/time.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <cstdint>
#include <limits>

namespace covey_test_core_time_span {

using namespace covey;
using namespace std::chrono_literals;
using real_seconds = std::chrono::duration<double>;

// Constant evaluation rejects every overflow.
template <class... Durations>
constexpr bool saturate = (... && (time_span(Durations::max()) == duration::max() && time_span(Durations::min()) == duration::min()));

TEST_CASE("a time_span saturates", "[core][time]") {
    using namespace std::chrono;
    STATIC_REQUIRE(saturate<nanoseconds, microseconds, milliseconds, seconds, minutes, hours, days, years, real_seconds>);
    STATIC_REQUIRE(time_span(std::chrono::duration<std::uint64_t, std::nano>::max()) == covey::duration::max());
    STATIC_REQUIRE(time_span(9'223'372'036s) == 9'223'372'036s);
    STATIC_REQUIRE(time_span(9'223'372'037s) == covey::duration::max());
}

TEST_CASE("a time_span rounds fractions, and never to zero", "[core][time]") {
    STATIC_REQUIRE(time_span(1.5s) == 1500ms);
    STATIC_REQUIRE(time_span(-0.1s) == -100ms);
    STATIC_REQUIRE(time_span(0.0s) == 0s);
    STATIC_REQUIRE(time_span(1e-30s) == 1ns);
    STATIC_REQUIRE(time_span(-1e-30s) == -1ns);
    CHECK(time_span(real_seconds(std::numeric_limits<double>::infinity())).count() == duration::max().count());
    CHECK(time_span(real_seconds(std::numeric_limits<double>::quiet_NaN())).count() == duration::min().count());
}

TEST_CASE("a time in the far past can be compared with the present", "[core][time]") {
    constexpr time_point now{1000h};
    STATIC_REQUIRE(after(now, std::chrono::hours::max()) == never);
    STATIC_REQUIRE(after(now, duration::min()) - (now + 1000h) < 0s);
    STATIC_REQUIRE(after(time_point::min(), -1s) - now < 0s);
    STATIC_REQUIRE(after(now, -1.5s) == now - 1500ms);
    STATIC_REQUIRE(detail::times(3, duration::max()) == duration::max());
}

}  // namespace covey_test_core_time_span
