// time_span: the type of every parameter and option that takes a length of time.
#pragma once

// See core/time.hpp.
#if __has_include(<bits/chrono.h>)
#include <bits/chrono.h>
#else
#include <chrono>
#endif

#include <concepts>
#include <initializer_list>
#include <ratio>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

/// Converts without overflow. Rounds to the nearest tick, but never to zero, which many options read as "no limit".
template <class To, class Rep, class Period>
constexpr To saturating_cast(std::chrono::duration<Rep, Period> from) noexcept {
    using factor = std::ratio_divide<Period, typename To::period>;
    using ticks = typename To::rep;
    if constexpr (std::is_same_v<decltype(from), To>) {
        return from;
    } else if constexpr (std::is_integral_v<Rep> && factor::den == 1) {
        constexpr ticks limit = To::max().count() / factor::num;
        if (std::cmp_greater(from.count(), limit)) return To::max();
        if (std::cmp_less(from.count(), -limit)) return To::min();
        return To(static_cast<ticks>(from.count()) * factor::num);
    } else {
        constexpr auto limit = static_cast<long double>(To::max().count());
        const long double exact = static_cast<long double>(from.count()) * factor::num / factor::den;
        if (exact >= limit) return To::max();
        if (exact >= 1) return To(static_cast<ticks>(exact + 0.5L));
        if (exact > -1) return To((exact > 0) - (exact < 0));
        return exact > -limit ? To(static_cast<ticks>(exact - 0.5L)) : To::min();
    }
}

struct unrelated_type {};

template <class Rep, class Period>
void accept_duration(const std::chrono::duration<Rep, Period>&);
/// A duration, or a class derived from one.
template <class T>
concept chrono_duration = requires(const T& value) { detail::accept_duration(value); };

/// Such as std::atomic<To>. A type that converts to everything would make the conversion ambiguous.
template <class T, class To>
concept duration_wrapper = !chrono_duration<T> && std::is_convertible_v<const T&, To> && !std::is_convertible_v<const T&, unrelated_type>;

}  // namespace detail

/// A `Duration` to which every `std::chrono::duration` converts, including `1.5s`. A value that is too large or too small becomes `max()`
/// or `min()`, and NaN becomes `min()`: a time that has already passed.
template <detail::chrono_duration Duration>
class basic_time_span : public Duration {
public:
    /// Creates zero.
    constexpr basic_time_span() noexcept : Duration(0) {}
    /// Creates that many ticks.
    constexpr explicit basic_time_span(typename Duration::rep ticks) noexcept : Duration(ticks) {}
    /// Converts any duration.
    template <class Rep, class Period>
    constexpr basic_time_span(const std::chrono::duration<Rep, Period>& length) noexcept
        : Duration(detail::saturating_cast<Duration>(length)) {}
    /// Converts what holds a `Duration`.
    template <detail::duration_wrapper<Duration> T>
    constexpr basic_time_span(const T& holder) : Duration(static_cast<Duration>(holder)) {}
};

/// A `covey::duration` that accepts every `std::chrono::duration`; see basic_time_span.
using time_span = basic_time_span<std::chrono::nanoseconds>;

namespace detail {

template <class T>
struct plain_duration_of {
    using type = T;
};
template <class Duration>
struct plain_duration_of<basic_time_span<Duration>> {
    using type = Duration;
};
/// The base of a basic_time_span, and otherwise T.
template <class T>
using plain_duration = typename plain_duration_of<T>::type;

/// A basic_time_span and its base, in either order.
template <class A, class B>
concept span_and_base = !std::is_same_v<A, B> && std::is_same_v<plain_duration<A>, plain_duration<B>>;

}  // namespace detail

}  // namespace covey

/// @cond
// Options were plain durations before version 0.5. These functions deduce one type from all their arguments, so a program that passes them
// an option and a duration needs overloads. Each accepts only calls that would otherwise not compile, or returns the same result.
// NOLINTBEGIN(cert-dcl58-cpp,bugprone-return-const-ref-from-parameter)
namespace std {

template <int = 0, class A, covey::detail::span_and_base<A> B>
constexpr const covey::detail::plain_duration<A>& min(const A& a, const B& b) noexcept {
    if (b < a) return b;
    return a;
}
template <int = 0, class A, covey::detail::span_and_base<A> B>
constexpr const covey::detail::plain_duration<A>& max(const A& a, const B& b) noexcept {
    if (a < b) return b;
    return a;
}
template <int = 0, class A, class B, class C>
    requires(covey::detail::span_and_base<A, B> || covey::detail::span_and_base<A, C>)
constexpr const covey::detail::plain_duration<A>& clamp(const A& value, const B& low, const C& high) noexcept {
    static_assert(is_same_v<covey::detail::plain_duration<B>, covey::detail::plain_duration<C>>, "std::clamp needs arguments of one type");
    if (value < low) return low;
    if (high < value) return high;
    return value;
}
template <int = 0, class A, covey::detail::span_and_base<A> B>
constexpr void swap(A& a, B& b) noexcept {
    a = std::exchange(b, a);
}
constexpr chrono::nanoseconds min(initializer_list<chrono::nanoseconds> all) noexcept {
    chrono::nanoseconds result = chrono::nanoseconds::max();
    for (const chrono::nanoseconds each : all) result = each < result ? each : result;
    return result;
}
constexpr chrono::nanoseconds max(initializer_list<chrono::nanoseconds> all) noexcept {
    chrono::nanoseconds result = chrono::nanoseconds::min();
    for (const chrono::nanoseconds each : all) result = result < each ? each : result;
    return result;
}

}  // namespace std
// NOLINTEND(cert-dcl58-cpp,bugprone-return-const-ref-from-parameter)
/// @endcond
