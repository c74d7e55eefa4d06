#include <covey/util/read_number.hpp>

#include <catch2/catch.hpp>

TEST_CASE("a double that is out of range leaves the value unchanged", "[util]") {
    double value = 7;
    CHECK(covey::util::read_number("1e999", value).ec == std::errc::result_out_of_range);
    CHECK(value == 7);
    CHECK(covey::util::read_number("0.25s", value).ec == std::errc());
    CHECK(value == 0.25);
}
