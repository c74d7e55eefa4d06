// std::from_chars for integers and doubles with every supported standard library.
#pragma once

#include <cerrno>
#include <charconv>
#include <clocale>
#include <cmath>
#include <concepts>
#include <cstdlib>
#include <memory>
#include <string>
#include <string_view>

namespace covey::util {

namespace detail {

/// Does what std::from_chars does for a double, which libc++ 19 lacks.
inline std::from_chars_result read_with_strtod(std::string_view text, double& value) {
    constexpr std::string_view in_number = "0123456789+-.eEinftyaINFTYA";  // without the x of hexadecimal numbers
    if (text.starts_with('+')) return {std::to_address(text.begin()), std::errc::invalid_argument};
    std::string number(text.substr(0, text.find_first_not_of(in_number)));
    const std::size_t close = text.substr(number.size()).starts_with('(') ? text.find(')') : text.npos;
    if (close != text.npos) number = text.substr(0, close + 1);  // the payload of "nan(1)"
    static const locale_t classic = newlocale(LC_ALL_MASK, "C", nullptr);
    char* end = nullptr;
    errno = 0;
    const double result = strtod_l(number.c_str(), &end, classic);
    const char* const rest = text.data() + (end - number.data());
    if (rest == text.data()) return {rest, std::errc::invalid_argument};
    if (errno == ERANGE && (result == 0 || std::isinf(result))) return {rest, std::errc::result_out_of_range};
    value = result;
    return {rest, std::errc()};
}

}  // namespace detail

/// Reads the decimal number with which the text begins, as std::from_chars does. @{
template <std::integral Integer>
std::from_chars_result read_number(std::string_view text, Integer& value) noexcept {
    return std::from_chars(text.data(), text.data() + text.size(), value);
}

inline std::from_chars_result read_number(std::string_view text, double& value) {
#ifdef __cpp_lib_to_chars
    return std::from_chars(text.data(), text.data() + text.size(), value);
#else
    return detail::read_with_strtod(text, value);
#endif
}
/// @}

}  // namespace covey::util
