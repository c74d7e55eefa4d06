// time_span: the type of every parameter that takes a length of time.
#pragma once

// See core/time.hpp.
#if __has_include(<bits/chrono.h>)
#include <bits/chrono.h>
#else
#include <chrono>
#endif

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

}  // namespace detail

/// A `covey::duration` to which every `std::chrono::duration` converts, including `1.5s`. A value that is too large or too small becomes
/// `max()` or `min()`, and NaN becomes `min()`: a time that has already passed.
class time_span : public std::chrono::nanoseconds {
    using base = std::chrono::nanoseconds;

public:
    /// Creates zero.
    constexpr time_span() noexcept : base(0) {}
    /// Creates that many nanoseconds.
    constexpr explicit time_span(rep ticks) noexcept : base(ticks) {}
    /// Converts any duration.
    template <class Rep, class Period>
    constexpr time_span(const std::chrono::duration<Rep, Period>& length) noexcept : base(detail::saturating_cast<base>(length)) {}
};

}  // namespace covey
