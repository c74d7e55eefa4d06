// What GCC 12 may be given in the expression of a co_await or co_yield, and moved(), which it may.
#pragma once

#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

// There it destroys the members of a braced closure or struct twice. No template can tell a braced temporary from a moved value or a
// function's result, which are safe, so the checks report all of them.
#if defined(__GNUC__) && !defined(__clang__) && __GNUC__ < 13 && !defined(COVEY_NO_ARGUMENT_CHECKS)
/// `F` as a forwarding reference has it.
template <class F>
inline constexpr bool closure_survives = std::is_lvalue_reference_v<F> || std::is_trivially_copyable_v<std::remove_cvref_t<F>>;
/// The same of a value. One with a constructor is made in one piece, and safe.
template <class T>
inline constexpr bool value_survives = std::is_lvalue_reference_v<T> || !std::is_aggregate_v<std::remove_cvref_t<T>> ||
                                       std::is_trivially_destructible_v<std::remove_cvref_t<T>>;
#else
template <class F>
inline constexpr bool closure_survives = true;
template <class T>
inline constexpr bool value_survives = true;
#endif

/// Refuses arguments that GCC 12 may destroy twice, and returns true. `Args` are as forwarding references have them.
template <class... Args>
constexpr bool are_not_braced() noexcept {
    static_assert((value_survives<Args> && ...),
                  "covey: name this struct first: GCC 12 destroys a braced one twice. If it is named and large, "
                  "write moved(x) for std::move(x)");
    return true;
}

/// Refuses the function object `F` unless it survives, and returns true.
template <class F, bool Survives>
constexpr bool is_not_temporary_closure() noexcept {
    static_assert(Survives, "covey: name this closure first: GCC 12 destroys a temporary one twice inside co_await");
    return true;
}

/// See moved().
template <class T>
class moved_value {
public:
    explicit constexpr moved_value(T& value) noexcept : m_value(value) {}
    constexpr operator T&&() const noexcept { return std::move(m_value); }

private:
    T& m_value;
};

/// The type of what was moved, where it was said so.
template <class T>
struct unmoved {
    using type = T;
};
template <class T>
struct unmoved<moved_value<T>> {
    using type = T;
};

/// A `const T&` parameter that refuses temporaries. The name shows in the compiler's message for a braced list.
template <class T>
class name_this_struct_first {
public:
    constexpr name_this_struct_first(const T& value) noexcept : m_value(value) {}
    constexpr name_this_struct_first(moved_value<T> value) noexcept : m_value(static_cast<T&&>(value)) {}
    constexpr name_this_struct_first(T&& value) noexcept : m_value(value) { static_assert(are_not_braced<T>()); }
    constexpr operator const T&() const noexcept { return m_value; }

private:
    const T& m_value;
};

}  // namespace detail

/// `co_await remote(f, moved(q))`, `co_yield covey::moved(row)`: as std::move, for a struct without constructors that is large, where GCC 12 is to
/// compile it. To be used in the same expression.
template <class T>
    requires(!std::is_const_v<T>)
constexpr detail::moved_value<T> moved(T& value) noexcept {
    return detail::moved_value<T>(value);
}

/// For a function whose result is awaited and that takes `Args&&...`: `static_assert(check_arguments<Args...>())` refuses the
/// temporaries that GCC 12 may destroy twice, with a message that names `moved`.
template <class... Args>
constexpr bool check_arguments() noexcept {
    return detail::are_not_braced<Args...>();
}

/// The same as `check_arguments`.
template <class... Args>
constexpr bool require_safe_arguments() noexcept {
    return detail::are_not_braced<Args...>();
}

/// As `check_arguments`, for a function object that is taken as `F&&`.
template <class F>
constexpr bool check_closure() noexcept {
    return detail::is_not_temporary_closure<F, detail::closure_survives<F>>();
}

/// The same for a parameter of a known type: it is `const T&`, or converts to it. On GCC 12 it may refuse a braced list.
template <class T>
using checked_argument = std::conditional_t<detail::value_survives<T>, const T&, detail::name_this_struct_first<T>>;

/// The type that an argument `Arg&&` stands for, also if it is `moved(x)`.
template <class Arg>
using argument_value = typename detail::unmoved<std::remove_cvref_t<Arg>>::type;

/// Holds if `check_arguments` would fail. It constrains an overload that takes `Args&&...` only to fail, so that the overload with
/// `const T&` parameters still gets everything else, such as bit-fields and conversions.
template <class... Args>
concept any_unsafe_argument = !(detail::value_survives<Args> && ...);

/// Holds if a by-value parameter would hide a temporary from `check_arguments`, or would not unwrap `moved(x)`. It separates an overload
/// that takes `Arg&&` from one that takes a value.
template <class Arg>
concept forwarded_argument =
    any_unsafe_argument<std::decay_t<Arg>> || !std::is_same_v<argument_value<std::decay_t<Arg>>, std::decay_t<Arg>>;

}  // namespace covey
