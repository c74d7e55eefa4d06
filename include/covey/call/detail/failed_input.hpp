// Adds the input that failed to the error of a map.
#pragma once

#include <covey/core/config.hpp>
#include <covey/wire/held_view.hpp>

#include <concepts>
#include <cstddef>
#include <exception>
#include <string>
#include <string_view>
#include <type_traits>

namespace covey::detail {

/// Returns the text in quotes, shortened and without control characters.
std::string quoted_input(std::string_view text);
std::string printed_number(double number);

/// Returns a number, string or path as text; empty for all other types.
template <class T>
std::string printed_input([[maybe_unused]] const T& input) {
    if constexpr (std::is_enum_v<T>) {
        return detail::printed_input(static_cast<std::underlying_type_t<T>>(input));
    } else if constexpr (std::is_integral_v<T>) {
        return std::to_string(+input);
    } else if constexpr (std::is_floating_point_v<T>) {
        return printed_number(static_cast<double>(input));
    } else if constexpr (std::is_same_v<T, std::string>) {
        return quoted_input(input);
    } else if constexpr (std::is_same_v<T, wire::held_view<std::string_view>>) {
        return quoted_input(input.view());
    } else if constexpr (wire::detail::path_like<T>) {
        return quoted_input(input.native());
    } else {
        return {};
    }
}

/// Returns a copy of a call's failure, of the same type, whose what() ends in ` (NOUN at index 7: VALUE)`. `value` may be empty.
/// Exceptions that no call throws, such as std::bad_alloc, are returned as they are.
std::exception_ptr with_failed_input(const std::exception_ptr& failure, std::string_view noun, std::size_t index, std::string_view value);

/// Returns the error with more text in its what(), or unchanged if its type does not allow that.
std::exception_ptr with_suffix(const std::exception_ptr& failure, std::string_view suffix);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/failed_input.ipp>
#endif
