// moved(x), which gives a call an argument to take over.
#pragma once

#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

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

}  // namespace detail

/// `co_await remote(f, moved(q))`, `co_yield covey::moved(row)`: as std::move. To be used in the same expression.
template <class T>
    requires(!std::is_const_v<T>)
constexpr detail::moved_value<T> moved(T& value) noexcept {
    return detail::moved_value<T>(value);
}

/// The type that an argument `Arg&&` stands for, also if it is `moved(x)`.
template <class Arg>
using argument_value = typename detail::unmoved<std::remove_cvref_t<Arg>>::type;

/// Holds for `moved(x)`, which a by-value parameter would not unwrap. It separates an overload that takes `Arg&&` from one that takes a value.
template <class Arg>
concept forwarded_argument = !std::is_same_v<argument_value<std::decay_t<Arg>>, std::decay_t<Arg>>;

}  // namespace covey
