#include <covey/core/error.hpp>
#include <covey/train/plot.hpp>

#include <catch2/catch.hpp>

#include <cfloat>
#include <cmath>
#include <random>

namespace covey_test_plot {

using Catch::Contains;
using covey::train::plot;
using labels = std::vector<std::string>;

/// Returns the tick labels of the vertical axis.
labels y_labels(const std::string& svg) {
    const std::string marker = R"(text-anchor="end">)";
    labels result;
    for (std::size_t at = svg.find(marker); at != std::string::npos; at = svg.find(marker, at)) {
        at += marker.size();
        result.push_back(svg.substr(at, svg.find('<', at) - at));
    }
    return result;
}

labels labels_between(double low, double high, bool logarithmic = false) {
    return y_labels(plot({.log_y = logarithmic, .height = 240}).line("", {{1, low}, {2, high}}).svg());
}

TEST_CASE("a plot has round ticks", "[train][plot]") {
    CHECK(labels_between(0, 1.1) == labels{"0", "0.2", "0.4", "0.6", "0.8", "1.0"});
    CHECK(labels_between(-1, 1) == labels{"-1", "0", "1"});
    CHECK(labels_between(1e9, 5e9) == labels{"1e9", "2e9", "3e9", "4e9", "5e9"});
    CHECK(labels_between(0.001, 10, true) == labels{"0.001", "0.01", "0.1", "1", "10"});
    CHECK(labels_between(1, 20, true) == labels{"1", "2", "5", "10", "20"});
    CHECK(labels_between(1e-20, 1, true) == labels{"1e-20", "1e-15", "1e-10", "1e-5", "1e0"});
}

TEST_CASE("a plot draws each kind of series", "[train][plot]") {
    const std::vector<plot::point> points{{0, 0}, {1, 1}};
    CHECK_THAT(plot().line("", points).svg(), Contains("M43.7 323h0L601.3 23\""));
    CHECK_THAT(plot().step("", points).svg(), Contains("M43.7 323h0H601.3V23\""));
    CHECK_THAT(plot().scatter("", points).svg(), Contains("M43.7 323h0M601.3 23h0\""));
    CHECK_THAT(plot().line("", {{1, 1}}).svg(), Contains("stroke-linecap=\"round\""));
    CHECK_THROWS_AS(plot({.width = 0}), covey::error);
}

TEST_CASE("a plot skips points that it cannot show", "[train][plot]") {
    CHECK(plot({.log_y = true}).line("", {{0, 1}, {1, NAN}, {HUGE_VAL, 2}, {7, 0}, {8, -1}, {2, 3}}).svg() ==
          plot({.log_y = true}).line("", {{0, 1}, {2, 3}}).svg());
    CHECK_THAT(plot().line("a", {{0, NAN}}).svg(), Contains("no data"));
}

TEST_CASE("a plot escapes text", "[train][plot]") {
    const std::string text = "<b a=\"&\">\x01\xff";
    const std::string svg = plot({.title = text, .x_label = text, .y_label = text}).scatter(text, {{1, 1}}).svg();
    CHECK_THAT(svg, Contains("&#60;b a=&#34;&#38;&#34;&#62;&#65533;&#65533;") && !Contains("<b") && !Contains("\x01") && !Contains("\xff"));
}

TEST_CASE("a plot of extreme values stays finite and small", "[train][plot]") {
    const std::vector<double> values{0, DBL_TRUE_MIN, DBL_MIN, 1e-300, 1e-9, 1, 1 + DBL_EPSILON, 1 + 1e-12, 1e15, 1e15 + 1, 1e300, DBL_MAX};
    std::mt19937 random(33);
    const auto any = [&] { return values[random() % values.size()] * (random() % 4 == 0 ? -1 : 1); };
    for (int round = 0; round < 1000; ++round) {
        const std::string svg = plot({.log_x = round % 2 == 0, .log_y = round % 3 == 0}).line("", {{any(), any()}, {any(), any()}}).svg();
        REQUIRE_THAT(svg, !Contains("nan") && !Contains("inf"));
        REQUIRE(svg.size() < 4000);
    }
}

}  // namespace covey_test_plot
