// Which types can travel: the question as a concept, and the answer as words.
#pragma once

#include <covey/wire/archive.hpp>
#include <covey/wire/polymorphic.hpp>

#include <concepts>
#include <type_traits>

namespace covey::wire {

namespace detail {

/// How a type travels. The greater the more it needs; `no` wins over all.
enum class way { native, cereal, no };

constexpr way worse(way a, way b) { return a < b ? b : a; }

template <class T>
concept is_receivable = !is_refused<T> && std::move_constructible<T> && has_placeholder<T>;

template <class T, class... Seen>
consteval way find_way();

/// All of a list. A type that contains itself (a tree) is met again below itself: it is as good as its other parts.
template <class... Seen, class... Ts>
consteval way way_of_all(type_list<Ts...>) {
    way result = way::native;
    ((result = worse(result, find_way<Ts, Seen...>())), ...);
    return result;
}

/// The comparator or hasher of a container is no part of its schema, and one that cannot be sent is refused only when it has to be.
template <class... Seen, class... Fs>
consteval way way_of_functions(type_list<Fs...>) {
    return ((find_way<Fs, Seen...>() == way::cereal) || ...) ? way::cereal : way::native;
}

template <class T>
concept polymorphic_pointer = layout<T>::is_polymorphic;

template <class T, class... Seen>
consteval way find_way() {
    if constexpr ((std::same_as<T, Seen> || ...)) {
        return way::native;
    } else if constexpr (number<T>) {
        return way::native;
    } else if constexpr (std::is_bounded_array_v<T>) {
        return find_way<std::remove_extent_t<T>, Seen...>();
    } else if constexpr (!std::same_as<T, std::remove_cvref_t<T>> || !std::is_class_v<T>) {
        return way::no;
    } else if constexpr (!is_receivable<T>) {
        return way::no;
    } else if constexpr (polymorphic_pointer<T>) {
        return way::cereal;
    } else if constexpr (has_function_state<T>) {
        return worse(way_of_all<T, Seen...>(typename layout<T>::parts{}), way_of_functions<T, Seen...>(typename layout<T>::functions{}));
    } else if constexpr (has_layout<T>) {
        return way_of_all<T, Seen...>(typename layout<T>::parts{});
    } else if constexpr (has_cereal<T>) {
        return way::cereal;
    } else if constexpr (mentions_cereal<T>) {
        return way::no;
    } else if constexpr (plain_aggregate<T>) {
        return way_of_all<T, Seen...>(member_types<T>{});
    } else {
        return way::no;
    }
}

template <class T>
inline constexpr way way_of = find_way<T>();

}  // namespace detail

/// True for the types that `encode` takes and `decode` returns: objects (not references, not const) that have a
/// placeholder and can be moved, and whose parts all can travel. What happens inside a cereal serialize() is not looked
/// into: a pointer met there is an error when the archive is compiled.
template <class T>
concept serializable = std::is_object_v<T> && !std::is_array_v<T> && detail::way_of<T> != detail::way::no;

namespace detail {

template <class T, class... Seen>
consteval bool find_copyable();

template <class... Seen, class... Ts>
consteval bool all_copyable(type_list<Ts...>) {
    return (find_copyable<Ts, Seen...>() && ...);
}

template <class T, class... Seen>
consteval bool find_copyable() {
    if constexpr ((std::same_as<T, Seen> || ...)) {
        return true;
    } else if constexpr (!std::is_class_v<T> || is_a<T, std::shared_ptr>) {
        return true;
    } else if constexpr (!std::is_copy_constructible_v<T>) {
        return false;
    } else if constexpr (has_layout<T>) {
        return all_copyable<T, Seen...>(typename layout<T>::parts{});
    } else if constexpr (!mentions_cereal<T> && plain_aggregate<T>) {
        return all_copyable<T, Seen...>(member_types<T>{});
    } else {
        return true;
    }
}

}  // namespace detail

/// Whether a value that can travel can be copied. Other than std::is_copy_constructible it is not deceived by a vector of what only
/// moves; but what a class with cereal functions has inside is not looked at.
template <class T>
inline constexpr bool copyable = detail::find_copyable<T>();

namespace detail {

template <class T>
auto parts_of() {
    if constexpr (is_refused<T> || std::is_const_v<T>) {
        return type_list<>{};
    } else if constexpr (has_layout<T>) {
        return typename layout<T>::parts{};
    } else if constexpr (mentions_cereal<T>) {
        return type_list<>{};
    } else if constexpr (plain_aggregate<T> && !has_bit_fields<T>) {
        return member_types<T>{};
    } else {
        return type_list<>{};
    }
}

/// Finds the innermost type that keeps T from being serializable. The argument lists the parts of T that are left to check.
template <class T, class... Seen>
std::type_identity<T> find_culprit(type_list<>) {
    return {};
}
template <class T, class... Seen, class First, class... Rest>
auto find_culprit(type_list<First, Rest...>) {
    using part = std::remove_all_extents_t<First>;
    if constexpr (find_way<part, T, Seen...>() == way::no) {
        return find_culprit<part, T, Seen...>(parts_of<part>());
    } else {
        return find_culprit<T, Seen...>(type_list<Rest...>{});
    }
}

template <class T>
using culprit = typename decltype(find_culprit<T>(parts_of<T>()))::type;

template <class T>
void report_unserializable() {
    cannot_send<culprit<T>>();
}

}  // namespace detail

/// Does not compile, and says why, unless T is serializable.
template <class T>
constexpr void require_serializable() {
    if constexpr (!serializable<T>) {
        if (!std::is_constant_evaluated()) detail::cannot_send<detail::culprit<T>>();
    } else if constexpr (!has_layout<T> && detail::way_of<T> == detail::way::cereal) {
        // The archive checks this as well, but the compiler cannot trace that to the caller's line.
        if constexpr (detail::has_cereal<T>) detail::require_own_serialize<T>();
    }
}

}  // namespace covey::wire
