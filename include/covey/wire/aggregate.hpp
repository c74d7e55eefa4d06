// Members of plain structs, without a line of user code: how many there are, their types, and references to them.
#pragma once

#include <covey/wire/detail/members.hpp>
#include <covey/wire/layout.hpp>

#include <cstddef>
#include <type_traits>
#include <utility>

namespace covey::wire {

/// More members than this are refused: nest structs, or write a cereal serialize().
inline constexpr std::size_t members_max = detail::max_bindings;

/// The number of members of an aggregate. Greater than members_max if they cannot be listed.
template <class T>
inline constexpr std::size_t member_count = detail::count_members<T>();

/// A struct whose members can be listed: all public, none inherited, and at most members_max. It must be default constructible or
/// assignable, which excludes reference members. Whether the members are serializable is checked in serializable.hpp.
template <class T>
concept plain_aggregate = std::is_class_v<T> && std::is_aggregate_v<T> &&
                          (std::is_default_constructible_v<T> || std::is_move_assignable_v<T>) && member_count<T> <= members_max;

/// Calls `f(member...)` with references to all members of `value`, in the order of declaration.
template <class T, class F>
constexpr decltype(auto) with_members(T& value, F&& f) {
    return detail::arity<member_count<std::remove_const_t<T>>>::bind(value, f);
}

/// The types of the members, as a type_list. A const member shows as const.
template <plain_aggregate T>
using member_types = decltype(with_members(std::declval<T&>(), detail::list_members{}));

namespace detail {

template <class T>
concept has_bit_fields = std::is_same_v<member_types<T>, type_list<bit_field>>;

}  // namespace detail

}  // namespace covey::wire
