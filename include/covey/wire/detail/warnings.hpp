// Warnings of values that may not arrive as they were sent. They work as those of task/detail/argument_warnings.hpp.
#pragma once

#if defined(__GNUC__) && !defined(__NVCC__)
#pragma GCC system_header
// clang-format off
# 8 __FILE__
// clang-format on
#endif

#include <covey/core/config.hpp>

#include <string_view>

namespace covey::wire::detail {

/// Prints a warning to stderr, unless this process has printed the same one before.
void warn_once(std::string_view text) noexcept;

#ifdef COVEY_NO_ARGUMENT_CHECKS
#define COVEY_WIRE_WARNING(text)
#else
#define COVEY_WIRE_WARNING(text) [[deprecated("covey: " text ". -DCOVEY_NO_ARGUMENT_CHECKS silences this warning")]]
#endif

template <class T>
COVEY_WIRE_WARNING(
    "this class adds members but inherits its serialize() or load(), so they may not be sent. Give it its own, which may leave out a "
    "cache: template <class Archive> void serialize(Archive& ar) { base::serialize(ar); ar(own, members); }")
constexpr void inherited_serialize() noexcept {}

template <class T>
COVEY_WIRE_WARNING(
    "these elements are pointers, views or iterators, whose addresses are invalid on another peer: send the values that they refer to, "
    "for example a std::vector<std::string> with broadcast_value()")
constexpr void address_elements() noexcept {}

template <class... Args>
COVEY_WIRE_WARNING("a shared argument of a map converts to its parameter only explicitly: pass a value of the parameter's type")
constexpr void explicit_conversion() noexcept {}

#undef COVEY_WIRE_WARNING

#pragma GCC diagnostic push
#pragma GCC diagnostic warning "-Wdeprecated-declarations"

/// Instantiating one of these causes its warning. @{
template <class T>
constexpr void warn_of_inherited_serialize() noexcept {
    inherited_serialize<T>();
}
template <class T>
constexpr void warn_of_address_elements() noexcept {
    address_elements<T>();
}
template <class... Args>
constexpr void warn_of_explicit_conversion() noexcept {
    explicit_conversion<Args...>();
}
/// @}

#pragma GCC diagnostic pop

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/warnings.ipp>
#endif
