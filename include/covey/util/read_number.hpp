// std::from_chars for integers and doubles with every supported standard library.
#pragma once

#include <charconv>
#include <concepts>
#include <string_view>

namespace covey::util {

/// Reads the decimal number with which the text begins, as std::from_chars does. @{
template <std::integral Integer>
std::from_chars_result read_number(std::string_view text, Integer& value) noexcept {
    return std::from_chars(text.data(), text.data() + text.size(), value);
}

inline std::from_chars_result read_number(std::string_view text, double& value) {
    double read = 0;  // libc++ also stores a number that is out of range
    const std::from_chars_result result = std::from_chars(text.data(), text.data() + text.size(), read);
    if (result.ec == std::errc()) value = read;
    return result;
}
/// @}

}  // namespace covey::util
