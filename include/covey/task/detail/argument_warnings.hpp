// The warnings of moved.hpp. They are shown also if covey is in a system folder, and -Werror does not make errors of them.
#pragma once

// GCC hides warnings in system headers, and a line marker without flags ends that status. The pragma before it keeps -Wpedantic from
// reporting the marker. Its number is that of the next line.
#if defined(__GNUC__) && !defined(__clang__) && __GNUC__ < 13
#pragma GCC system_header
// clang-format off
# 10 __FILE__
// clang-format on
#endif

namespace covey::detail {

template <class... Args>
[[deprecated(
    "covey: name this struct first: GCC 12 destroys a braced one twice inside co_await. For std::move(x), write covey::moved(x). "
    "-DCOVEY_NO_ARGUMENT_CHECKS silences this warning")]] constexpr void
temporary_struct() noexcept {}

template <class F>
[[deprecated(
    "covey: name this closure first: GCC 12 destroys a temporary one twice inside co_await. "
    "-DCOVEY_NO_ARGUMENT_CHECKS silences this warning")]] constexpr void
temporary_closure() noexcept {}

#pragma GCC diagnostic push
#pragma GCC diagnostic warning "-Wdeprecated-declarations"

/// Instantiating this causes the warning.
template <class... Args>
constexpr void warn_of_temporary_struct() noexcept {
    temporary_struct<Args...>();
}

/// Instantiating this causes the warning.
template <class F>
constexpr void warn_of_temporary_closure() noexcept {
    temporary_closure<F>();
}

#pragma GCC diagnostic pop

}  // namespace covey::detail
