// Counts and binds the members of an aggregate. C++20 has no packs of `{}` or of bindings, so macros write one case per count.
#pragma once

#include <covey/wire/layout.hpp>

#include <cstddef>
#include <type_traits>
#include <utility>

namespace covey::wire::detail {

inline constexpr std::size_t max_bindings = 64;
// Results of count_members that are not counts.
inline constexpr std::size_t too_many_members = max_bindings + 1;
inline constexpr std::size_t inherits_members = max_bindings + 2;
inline constexpr std::size_t uncountable_members = max_bindings + 3;

/// Converts to any type. The conversions in this file are never called; a constexpr constructor may still need their definitions.
template <std::size_t>
struct any_member {
    template <class Member>
    operator Member() const {
        __builtin_unreachable();
    }
};

/// Converts to the bases of T, or only to those with data.
template <class T, bool WithData = false, std::size_t = 0>
struct any_base_of {
    template <class Base>
        requires(std::is_base_of_v<Base, T> && !std::same_as<Base, T> && !(WithData && std::is_empty_v<Base>))
    operator Base() const {
        __builtin_unreachable();
    }
};

/// Stands for the members of a struct if one of them cannot be bound to a reference.
union bit_field {};

struct list_members {
    template <class... Ms>
    constexpr type_list<Ms...> operator()(Ms&...) const {
        return {};
    }
};

/// The operations on an aggregate with N initializers or members. A `{}` fills a whole member, so an array counts once.
template <std::size_t N>
struct arity;

template <>
struct arity<0> {
    template <class T, class... More>
    static constexpr bool accepts = requires { T{More{}...}; };
    template <class T, class F>
    static constexpr decltype(auto) bind(T&, F& f) {
        return f();
    }
};

// NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists
// clang-format off
#define COVEY_LIST(...) __VA_ARGS__
#define COVEY_ARITY(n, braces, ...)                                                         \
    template <>                                                                             \
    struct arity<n> {                                                                       \
        template <class T, class... More>                                                   \
        static constexpr bool accepts = requires { T{COVEY_LIST braces, More{}...}; };      \
        template <class T, class F>                                                         \
        static constexpr decltype(auto) bind(T& value, F& f) {                              \
            auto& [__VA_ARGS__] = value;                                                    \
            if constexpr (std::is_same_v<F, list_members> && !requires { f(__VA_ARGS__); }) \
                return type_list<bit_field>{};                                              \
            else                                                                            \
                return f(__VA_ARGS__);                                                      \
        }                                                                                   \
    };
// Each of these defines the arities from n on. `p` is a prefix for further names.
#define COVEY_ARITIES_4(n, p, braces, ...)                             \
    COVEY_ARITY(n, braces, __VA_ARGS__)                                \
    COVEY_ARITY(n + 1, (COVEY_LIST braces, {}), __VA_ARGS__, p##1)     \
    COVEY_ARITY(n + 2, (COVEY_LIST braces, {}, {}), __VA_ARGS__, p##1, p##2) \
    COVEY_ARITY(n + 3, (COVEY_LIST braces, {}, {}, {}), __VA_ARGS__, p##1, p##2, p##3)
#define COVEY_B4 {}, {}, {}, {}
#define COVEY_N4(p) p##1, p##2, p##3, p##4
#define COVEY_ARITIES_16(n, p, braces, ...)                                                                          \
    COVEY_ARITIES_4(n, p##1, braces, __VA_ARGS__)                                                                    \
    COVEY_ARITIES_4(n + 4, p##2, (COVEY_LIST braces, COVEY_B4), __VA_ARGS__, COVEY_N4(p##1))                         \
    COVEY_ARITIES_4(n + 8, p##3, (COVEY_LIST braces, COVEY_B4, COVEY_B4), __VA_ARGS__, COVEY_N4(p##1), COVEY_N4(p##2)) \
    COVEY_ARITIES_4(n + 12, p##4, (COVEY_LIST braces, COVEY_B4, COVEY_B4, COVEY_B4), __VA_ARGS__, COVEY_N4(p##1), COVEY_N4(p##2), \
                    COVEY_N4(p##3))
#define COVEY_B16 COVEY_B4, COVEY_B4, COVEY_B4, COVEY_B4
#define COVEY_N16(p) COVEY_N4(p##1), COVEY_N4(p##2), COVEY_N4(p##3), COVEY_N4(p##4)

COVEY_ARITIES_16(1, m1, ({}), m0)
COVEY_ARITIES_16(17, m2, ({}, COVEY_B16), m0, COVEY_N16(m1))
COVEY_ARITIES_16(33, m3, ({}, COVEY_B16, COVEY_B16), m0, COVEY_N16(m1), COVEY_N16(m2))
COVEY_ARITIES_16(49, m4, ({}, COVEY_B16, COVEY_B16, COVEY_B16), m0, COVEY_N16(m1), COVEY_N16(m2), COVEY_N16(m3))
// clang-format on
// NOLINTEND(bugprone-macro-parentheses)

#undef COVEY_LIST
#undef COVEY_ARITY
#undef COVEY_ARITIES_4
#undef COVEY_ARITIES_16
#undef COVEY_B4
#undef COVEY_N4
#undef COVEY_B16
#undef COVEY_N16

/// Counts members that `{}` cannot all initialize, by conversions. `Is` has one index per initializer after the first.
template <class T, std::size_t... Is>
consteval std::size_t count_by_conversion() {
    using any = any_member<0>;
    constexpr std::size_t n = sizeof...(Is) + 1;
    if constexpr (n > max_bindings) {
        return uncountable_members;
    } else if constexpr (!arity<0>::accepts<T, any, any_member<Is>...> || arity<0>::accepts<T, any, any, any_member<Is>...>) {
        return count_by_conversion<T, Is..., n>();
    } else if constexpr (arity<0>::accepts<T, any_base_of<T>, any_member<Is>...>) {
        return inherits_members;
    } else {
        // Braces spread the initializers over the elements of an array, and parentheses do not.
        return n == 1 || std::is_constructible_v<T, any, any_member<Is>...> ? n : uncountable_members;
    }
}

/// Subtracts the empty bases, which come first, from the number of initializers.
template <class T, std::size_t... Is>
consteval std::size_t without_bases(std::size_t initializers) {
    if constexpr (!arity<0>::accepts<T, any_base_of<T, false, Is>..., any_base_of<T>>) {
        return initializers - sizeof...(Is);
    } else if constexpr (arity<0>::accepts<T, any_base_of<T, false, Is>..., any_base_of<T, true>>) {
        return inherits_members;
    } else {
        return without_bases<T, Is..., sizeof...(Is)>(initializers);
    }
}

/// Returns the number of members, or one of the results above. T has at least N initializers.
template <class T, std::size_t N = 0>
consteval std::size_t count_members() {
    if constexpr (!std::is_aggregate_v<T>) {
        return uncountable_members;
    } else if constexpr (N == max_bindings) {
        return arity<N>::template accepts<T, any_member<0>> ? too_many_members : without_bases<T>(N);
    } else if constexpr (arity<N + 1>::template accepts<T>) {
        return count_members<T, N + 1>();
    } else if constexpr (arity<N>::template accepts<T> && !arity<N>::template accepts<T, any_member<0>>) {
        return without_bases<T>(N);
    } else {
        return count_by_conversion<T>();
    }
}

}  // namespace covey::wire::detail
