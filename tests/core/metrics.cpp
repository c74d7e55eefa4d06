#include <covey/core/metrics.hpp>

#include <catch2/catch.hpp>

#include <cmath>
#include <thread>

namespace covey_test_metrics {

using namespace covey::metrics;
using Catch::Contains;

std::vector<sample> samples_of(std::string_view name) {
    for (const family& each : collect().families) {
        if (each.name == name) return each.samples;
    }
    return {};
}

TEST_CASE("equal names and labels mean one series, from any thread", "[metrics]") {
    const counter kept("rows_total", "Rows.", {{"a", "1"}, {"b", "2"}});
    std::thread other([] {
        for (int i = 0; i < 1000; ++i) counter("rows_total", "", {{"b", "2"}, {"c", ""}, {"a", "1"}}).add(0.5);
    });
    for (int i = 0; i < 100'000; ++i) kept.add();
    other.join();
    CHECK(kept.value() == 100'500);
    CHECK(counter("rows_total", "", {{"a", "2"}}).value() == 0);
    CHECK(samples_of("rows_total").size() == 2);
}

TEST_CASE("a histogram's bounds are inclusive, and NaN does not spoil its sum", "[metrics]") {
    const histogram sizes("sizes", "", {}, {1, 10});
    for (const double each : {-1.0, 1.0, 10.0, 11.0, std::nan("")}) sizes.observe(each);
    sizes.observe(std::chrono::milliseconds(1500));
    CHECK(samples_of("sizes").at(0).buckets == std::vector<std::uint64_t>{2, 2, 2});
    CHECK(samples_of("sizes").at(0).value == 22.5);
}

TEST_CASE("invalid metrics are refused with the rule", "[metrics]") {
    for (const char* name : {"", "2xx", "a-b", "a b", "__a"}) CHECK_THROWS_WITH(counter(name, ""), Contains("underscores"));
    CHECK_THROWS_WITH(gauge("g", "", {{"peer", "x"}}), Contains("reserved"));
    CHECK_THROWS_WITH(gauge("g", "", {{"a", "x"}, {"a", "y"}}), Contains("twice"));
    CHECK_THROWS_WITH(histogram("h", "", {}, {2, 1}), Contains("ascending"));
    const histogram waits("waits", "");
    CHECK_THROWS_WITH(gauge("waits", ""), Contains("another type"));
    CHECK_THROWS_WITH(histogram("waits", "", {}, {1, 2}), Contains("other bounds"));
    CHECK_THROWS_WITH(counter("waits_count", ""), Contains("already exports"));
    CHECK_THROWS_WITH(counter("c", "").add(-1), Contains("use a gauge"));
}

TEST_CASE("the number of series is bounded, and removal frees a name", "[metrics]") {
    const std::uint64_t dropped = collect().dropped;
    for (std::size_t i = 0; i <= max_series; ++i) gauge("many", "", {{"i", std::to_string(i)}}).set(1);
    const std::size_t kept = samples_of("many").size();
    CHECK(kept <= max_series);
    CHECK(kept + collect().dropped - dropped == max_series + 1);
    const gauge first("many", "", {{"i", "0"}});
    std::size_t removed = 0;
    while (remove("many", {{"i", std::to_string(removed)}})) ++removed;
    CHECK(removed == kept);
    first.add(-3);
    CHECK(first.value() == -2);
    counter("many", "").add();
    CHECK(samples_of("many").size() == 1);
}

}  // namespace covey_test_metrics
