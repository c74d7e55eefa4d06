// Recognizes decimal numbers in text files that a double cannot hold.
#pragma once

#include <covey/data/detail/source.hpp>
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
    if (whole.size() + fraction.size() <= safe_digits) return false;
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

inline column_doubt doubt_of_digits(const input_file& file, const std::string& column, std::string_view number) {
    return {column,
            {file.path, "",
             "column \"" + column + "\" is read as double, which rounds " + std::string(number.substr(0, 60)) +
                 "; give it the type decimal(P,S) or string in column_types, or double to accept that"}};
}

}  // namespace covey::data::detail
