// Recognizes decimal numbers in text files that a double cannot hold.
#pragma once

#include <covey/util/read_number.hpp>

#include <algorithm>
#include <array>
#include <charconv>
#include <string>
#include <string_view>

namespace covey::data::detail {

/// Takes the digits before and after the point. Returns false for what a program may have printed for a double, with any precision.
inline bool loses_digits_as_double(std::string_view whole, std::string_view fraction) {
    constexpr std::size_t safe_digits = 15;
    fraction = fraction.substr(0, fraction.find_last_not_of('0') + 1);
    const std::size_t zeros = whole.empty() || whole == "0" ? std::min(fraction.find_first_not_of('0'), fraction.size()) + whole.size() : 0;
    // Fast printers do not always choose the nearest last of 17 digits.
    if (whole.size() + fraction.size() - zeros <= (whole.size() < 14 ? safe_digits + 2 : safe_digits)) return false;
    const std::string text = std::string(whole.empty() ? "0" : whole).append(fraction.empty() ? "" : ".").append(fraction);
    double nearest = 0;
    covey::util::read_number(text, nearest);
    std::array<char, 128> digits{};
    const auto prints = [&](auto... precision) {
        const auto end = std::to_chars(digits.data(), digits.data() + digits.size(), nearest, std::chars_format::fixed, precision...);
        return end.ec == std::errc() && text == std::string_view(digits.data(), end.ptr);
    };
    return !prints(static_cast<int>(std::min(fraction.size(), digits.size()))) && !prints();
}

}  // namespace covey::data::detail
