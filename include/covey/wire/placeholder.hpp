// The value that a decoder creates before it reads into it.
#pragma once

#include <covey/wire/aggregate.hpp>

#include <array>
#include <bit>
#include <concepts>
#include <cstdlib>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>

namespace covey::wire {

/// Tells the decoder how to create a class that has no default constructor. Any valid value will do, because it is overwritten:
/// `template <> struct covey::wire::placeholder<name> { static name make() { return name("?"); } };`
/// A trivially copyable class needs no specialization, and starts as zero bytes.
template <class T>
struct placeholder {};

namespace detail {

template <class T>
concept custom_placeholder = requires { placeholder<T>::make(); };

// Assignability excludes const and reference members.
template <class T>
concept zero_placeholder = std::is_trivially_copyable_v<T> && std::is_move_assignable_v<T> && std::is_move_constructible_v<T>;

template <class T>
consteval bool has_member_placeholders();

/// Fails to compile with the reason; defined in serializable.hpp. However often a type is used, it is reported once.
template <class T>
void report_unserializable();

}  // namespace detail

/// True if make_placeholder can create a T.
template <class T>
concept has_placeholder =
    std::default_initializable<T> || detail::custom_placeholder<T> || detail::has_member_placeholders<T>() || detail::zero_placeholder<T>;

/// Returns a value to decode into. Does not compile unless `has_placeholder<T>`.
template <class T>
T make_placeholder() {
    if constexpr (std::default_initializable<T>) {
        return T();
    } else if constexpr (detail::custom_placeholder<T>) {
        return placeholder<T>::make();
    } else if constexpr (detail::has_member_placeholders<T>()) {
        return []<class... Ms>(type_list<Ms...>) { return T{make_placeholder<Ms>()...}; }(member_types<T>{});
    } else if constexpr (detail::zero_placeholder<T>) {
        return std::bit_cast<T>(std::array<std::byte, sizeof(T)>{});
    } else {
        detail::report_unserializable<T>();
        std::abort();
    }
}

/// @cond
template <has_placeholder A, has_placeholder B>
struct placeholder<std::pair<A, B>> {
    static std::pair<A, B> make() { return {make_placeholder<A>(), make_placeholder<B>()}; }
};
template <has_placeholder... Ts>
struct placeholder<std::tuple<Ts...>> {
    static std::tuple<Ts...> make() { return std::tuple<Ts...>(make_placeholder<Ts>()...); }
};
template <has_placeholder T, class... Ts>
struct placeholder<std::variant<T, Ts...>> {
    static std::variant<T, Ts...> make() { return std::variant<T, Ts...>(std::in_place_index<0>, make_placeholder<T>()); }
};
template <has_placeholder T, std::size_t N>
struct placeholder<std::array<T, N>> {
    static std::array<T, N> make() {
        return []<std::size_t... Is>(std::index_sequence<Is...>) {
            return std::array<T, N>{(static_cast<void>(Is), make_placeholder<T>())...};
        }(std::make_index_sequence<N>());
    }
};
/// @endcond

namespace detail {

template <class T>
consteval bool has_member_placeholders() {
    if constexpr (plain_aggregate<T>) {
        return []<class... Ms>(type_list<Ms...>) {
            return (has_placeholder<Ms> && ...) && requires { T{std::declval<Ms>()...}; };
        }(member_types<T>{});
    } else {
        return false;
    }
}

template <class Optional, class T = typename Optional::value_type>
T& emplace_placeholder(Optional& slot) {
    if constexpr (std::is_default_constructible_v<T>) {
        return slot.emplace();
    } else {
        return slot.emplace(make_placeholder<T>());
    }
}

}  // namespace detail

}  // namespace covey::wire
