// The replacement for std::from_chars, against the standard library's own.
#include <covey/core/random.hpp>
#include <covey/util/read_number.hpp>

#include <catch2/catch.hpp>

#include <array>
#include <bit>
#include <cstdint>

#ifdef __cpp_lib_to_chars
TEST_CASE("a double is read with strtod as with from_chars", "[util]") {
    constexpr auto parts = std::to_array<std::string_view>(
        {"-",  "+", ".",   ",",        " ",   "0", "1", "25", "9007199254740993", "e", "E", "e-", "e308", "e-320", "e999", "e-999",
         "0x", "p", "inf", "INFINITY", "nan", "(", ")", "s"});
    covey::random_source random(1);
    for (int round = 0; round < 20'000; ++round) {
        std::string text;
        for (std::uint64_t left = random.below(6); left != 0; --left) text += parts[random.below(parts.size())];
        double expected = 7, value = 7;
        const std::from_chars_result theirs = std::from_chars(text.data(), text.data() + text.size(), expected);
        const std::from_chars_result ours = covey::util::detail::read_with_strtod(text, value);
        CAPTURE(text);
        REQUIRE(ours.ec == theirs.ec);
        REQUIRE(ours.ptr - text.data() == theirs.ptr - text.data());
        REQUIRE((std::isnan(expected) ? std::isnan(value) : std::bit_cast<std::uint64_t>(value) == std::bit_cast<std::uint64_t>(expected)));
    }
}
#endif
