// Gives a call that stays on its peer the same copies of shared objects as a call to another peer.
#pragma once

#include <covey/wire/codec.hpp>

#include <memory>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::wire::detail {

template <class T, class... Seen>
consteval bool find_shared();

template <class... Seen, class... Ts>
consteval bool any_shared(type_list<Ts...>) {
    return (find_shared<std::remove_all_extents_t<Ts>, Seen...>() || ...);
}

template <class T, class... Seen>
consteval bool find_shared() {
    if constexpr (!std::is_class_v<T> || std::is_trivially_copyable_v<T> || (std::same_as<T, Seen> || ...)) {
        return false;
    } else if constexpr (requires { requires layout<T>::shares_mutable; }) {
        return true;
    } else {
        return any_shared<T, Seen...>(decltype(parts_of<T>()){});
    }
}

/// T contains a shared_ptr to a mutable object.
template <class T>
concept shares = !std::is_trivially_copyable_v<T> && serializable<T> && find_shared<T>();
/// The same, or it contains a class with cereal functions, whose members the compiler cannot see.
template <class T>
concept may_share = shares<T> || (!std::is_trivially_copyable_v<T> && serializable<T> && way_of<T> == way::cereal);

template <template <class> class Trait, class T, class... Seen>
consteval bool find_part();

template <template <class> class Trait, class... Seen, class... Ts>
consteval bool find_among(type_list<Ts...>) {
    return (find_part<Trait, std::remove_cv_t<std::remove_all_extents_t<Ts>>, Seen...>() || ...);
}

/// Returns true if the trait holds for a class in T that the compiler can see, or for T itself.
template <template <class> class Trait, class T, class... Seen>
consteval bool find_part() {
    if constexpr (!std::is_class_v<T> || (std::same_as<T, Seen> || ...)) {
        return false;
    } else {
        return Trait<T>::value || find_among<Trait, T, Seen...>(decltype(parts_of<T>()){});
    }
}

template <class T>
struct is_polymorphic_pointer : std::bool_constant<polymorphic_pointer<T>> {};

template <class List>
inline constexpr bool all_const = false;
template <class... Ts>
inline constexpr bool all_const<type_list<Ts...>> = (std::is_const_v<Ts> && ...);

/// A struct with a mutable member, or a unique_ptr, can be changed through a const reference.
template <class T>
struct escapes_const : std::false_type {};
template <class T>
struct escapes_const<std::unique_ptr<T>> : std::bool_constant<!std::is_const_v<T>> {};
template <class T>
    requires(!has_layout<T> && plain_aggregate<T> && !mentions_cereal<T>)
struct escapes_const<T> : std::bool_constant<!all_const<decltype(with_members(std::declval<const T&>(), list_members{}))>> {};

template <class T>
auto tie_if_shared([[maybe_unused]] T& value) noexcept {
    if constexpr (may_share<T>) {
        return std::tie(value);
    } else {
        return std::tuple<>();
    }
}

/// Serializable types need not be assignable.
template <class T>
void reconstruct(T& value, T& from) noexcept {
    std::destroy_at(std::addressof(value));
    std::construct_at(std::addressof(value), std::move(from));
}

template <class... Ts>
void copy_through_wire(Ts&... values) {
    byte_buffer bytes;
    wire::encode(bytes, values...);
    auto copies = wire::decode_tuple<Ts...>(bytes);
    std::apply([&](Ts&... each) { (detail::reconstruct(values, each), ...); }, copies);
}

/// Replaces the values that may share mutable objects with deep copies. Does nothing for other types. Throws as `encode`.
template <class... Ts>
void unshare([[maybe_unused]] Ts&... values) {
    if constexpr ((may_share<Ts> || ...)) {
        if (!(shares<Ts> || ...) && !cereal_may_share.load(std::memory_order_relaxed)) return;
        std::apply([](auto&... each) { detail::copy_through_wire(each...); }, std::tuple_cat(detail::tie_if_shared(values)...));
    }
}

/// The same for the arguments of a call.
template <class... Ts>
void unshare_each([[maybe_unused]] std::tuple<Ts...>& values) {
    if constexpr ((may_share<Ts> || ...)) std::apply(&detail::unshare<Ts...>, values);
}

}  // namespace covey::wire::detail
