// std::expected and what looks like it: a value or an error, and both of them travel.
#pragma once

#include <covey/wire/layout.hpp>
#include <covey/wire/placeholder.hpp>

#include <concepts>
#include <type_traits>
#include <utility>
#include <variant>

namespace covey::wire {

/// A type that holds a value (perhaps void) or an error, tells which, and can be made of either: std::expected, those of libraries that
/// came before it, and a program's own. It must have a default constructor or a placeholder.
template <class T>
concept expected_like = requires(const T& t) {
    typename T::value_type;
    typename T::error_type;
    { t.has_value() } -> std::convertible_to<bool>;
    { t.error() } -> std::convertible_to<const typename T::error_type&>;
};

/// Whether there is a value, then the value or the error.
template <expected_like T>
struct layout<T> {
    using error_type = typename T::error_type;
    static constexpr bool is_void = std::is_void_v<typename T::value_type>;
    using value_type = std::conditional_t<is_void, std::monostate, typename T::value_type>;
    using parts = type_list<value_type, error_type>;

    template <class Out>
    static void save(Out& out, const T& t) {
        const bool there = t.has_value();
        out(there);
        if (!there) {
            out(t.error());
        } else if constexpr (!is_void) {
            out(t.value());
        }
    }
    template <class In>
    static void load(In& in, T& t) {
        bool there = false;
        in(there);
        if (!there) {
            auto error = make_placeholder<error_type>();
            in(error);
            t = made_of(std::move(error));
        } else if constexpr (is_void) {
            if (!t.has_value()) t = T();
        } else {
            auto value = make_placeholder<value_type>();
            in(value);
            t = T(std::move(value));
        }
    }

private:
    static T made_of(error_type&& error) {
        if constexpr (requires { typename T::unexpected_type; }) {
            return T(typename T::unexpected_type(std::move(error)));
        } else {
            return T(std::move(error));
        }
    }
};

}  // namespace covey::wire
