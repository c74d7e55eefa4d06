// Finds classes that add members to a base class and inherit its cereal functions, which may not know those members.
#pragma once

#include <cereal/cereal.hpp>

#include <cstddef>
#include <cstdint>
#include <type_traits>

namespace covey::wire {

class input_archive;

namespace detail {

template <class T, std::size_t N>
struct member_then_bytes {
    [[no_unique_address]] T object;
    char bytes[N];
};
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wnon-virtual-dtor"
template <class T, std::size_t N>
struct base_then_bytes : T {  // NOLINT(cppcoreguidelines-virtual-class-destructor): it is only measured
    char bytes[N];
};
#pragma GCC diagnostic pop

/// Returns the size of T without the padding at its end, where a derived class may put its own members.
template <class T, std::size_t Padding = 0>
consteval std::size_t data_size() {
    using padded = std::conditional_t<std::is_abstract_v<T>, base_then_bytes<T, Padding + 1>, member_then_bytes<T, Padding + 1>>;
    if constexpr (sizeof(padded) == sizeof(T)) {
        return data_size<T, Padding + 1>();
    } else {
        return sizeof(T) - Padding;
    }
}

/// True if Base is a template that is given T and has no data, so that its functions can only be meant for the members of T.
template <class Base, class T>
inline constexpr bool knows_derived = false;
template <template <class...> class Base, class... Ts, class T>
inline constexpr bool knows_derived<Base<Ts...>, T> = (std::is_same_v<Ts, T> || ...) && std::is_empty_v<Base<Ts...>>;

/// True if T has data that Base cannot reach. A pointer to a virtual table is not data.
template <class T, class Base>
consteval bool adds_data() {
    if constexpr (std::is_same_v<T, Base> || !std::is_base_of_v<Base, T> || knows_derived<Base, T>) {
        return false;
    } else {
        constexpr bool is_virtual_base = std::is_convertible_v<T*, Base*> && !requires(Base* base) { static_cast<T*>(base); };
        constexpr bool adds_table =
            std::is_polymorphic_v<Base> ? is_virtual_base && sizeof(Base) > sizeof(void*) : is_virtual_base || std::is_polymorphic_v<T>;
        constexpr std::size_t table = alignof(Base) > sizeof(void*) ? alignof(Base) : sizeof(void*);
        return data_size<T>() > data_size<Base>() + (adds_table ? table : 0);
    }
}

template <class T, class Pointer>
inline constexpr bool is_of_smaller_base = false;
template <class T, class Function, class Base>
inline constexpr bool is_of_smaller_base<T, Function Base::*> = adds_data<T, Base>();

/// Gives the type of a pointer to a private member function. Only GCC does so.
template <class Function, class Base>
auto member_pointer(Function Base::*) -> Function Base::*;

// Only the function that loads matters.
template <class T>
concept inherits_member_serialize =
    (cereal::traits::has_member_serialize<T, input_archive>::value ||
     cereal::traits::has_member_versioned_serialize<T, input_archive>::value) &&
    (is_of_smaller_base<T, decltype(&T::template CEREAL_SERIALIZE_FUNCTION_NAME<input_archive>)> ||
     is_of_smaller_base<T, decltype(&T::CEREAL_SERIALIZE_FUNCTION_NAME)> ||
     is_of_smaller_base<T, decltype(detail::member_pointer(&T::template CEREAL_SERIALIZE_FUNCTION_NAME<input_archive>))>);
template <class T>
concept inherits_member_load =
    (cereal::traits::has_member_load<T, input_archive>::value || cereal::traits::has_member_versioned_load<T, input_archive>::value) &&
    (is_of_smaller_base<T, decltype(&T::template CEREAL_LOAD_FUNCTION_NAME<input_archive>)> ||
     is_of_smaller_base<T, decltype(&T::CEREAL_LOAD_FUNCTION_NAME)> ||
     is_of_smaller_base<T, decltype(detail::member_pointer(&T::template CEREAL_LOAD_FUNCTION_NAME<input_archive>))>);
template <class T>
concept inherits_member_load_minimal =
    cereal::traits::has_minimal_input_serialization<T, input_archive>::value &&
    (is_of_smaller_base<T, decltype(&T::template CEREAL_LOAD_MINIMAL_FUNCTION_NAME<input_archive>)> ||
     is_of_smaller_base<T, decltype(detail::member_pointer(&T::template CEREAL_LOAD_MINIMAL_FUNCTION_NAME<input_archive>))>);

namespace free_functions {

// These overloads lose against a function for T itself, and win against one for a base of T.
struct not_its_own {};
namespace rival {
template <class Archive, class T, class... Version>
not_its_own CEREAL_SERIALIZE_FUNCTION_NAME(Archive&, T&, Version...);
template <class Archive, class T, class... Version>
not_its_own CEREAL_LOAD_FUNCTION_NAME(Archive&, T&, Version...);

template <class T, class... Version>
concept wins = requires(input_archive& archive, T& value, Version... version) {
    { CEREAL_SERIALIZE_FUNCTION_NAME(archive, value, version...) } -> std::same_as<not_its_own>;
    { CEREAL_LOAD_FUNCTION_NAME(archive, value, version...) } -> std::same_as<not_its_own>;
};
}  // namespace rival

template <class T, class... Version>
concept loadable = requires(input_archive& archive, T& value, Version... version) {
    CEREAL_SERIALIZE_FUNCTION_NAME(archive, value, version...);
} || requires(input_archive& archive, T& value, Version... version) { CEREAL_LOAD_FUNCTION_NAME(archive, value, version...); };

/// Converts to the bases of T that have less data, or to those that have the same.
template <class T, bool IsSmaller>
struct some_base {
    template <class Base>
        requires(std::is_class_v<Base> && std::is_base_of_v<Base, T> && adds_data<T, std::remove_cv_t<Base>>() == IsSmaller)
    operator Base&() const;
};

/// A function template for a base such as `std::vector<T>` cannot deduce its arguments from some_base.
template <template <class...> class Base, class... Ts>
Base<Ts...>* template_base(Base<Ts...>*);
template <class T>
using template_base_of = std::remove_pointer_t<decltype(free_functions::template_base(static_cast<T*>(nullptr)))>;

template <class T, class... Version>
concept inherited =
    loadable<T, Version...> && rival::wins<T, Version...> && !loadable<some_base<T, false>, Version...> &&
    (loadable<some_base<T, true>, Version...> || (loadable<template_base_of<T>, Version...> && adds_data<T, template_base_of<T>>()));

}  // namespace free_functions

/// True if the cereal functions of T are those of a base class, and T adds data. `cereal::specialize` counts as a deliberate choice.
template <class T>
concept loses_members = !cereal::traits::is_specialized<T, input_archive>::value &&
                        (inherits_member_serialize<T> || inherits_member_load<T> || inherits_member_load_minimal<T> ||
                         free_functions::inherited<T> || free_functions::inherited<T, std::uint32_t>);

template <class T>
constexpr void require_own_serialize() noexcept {
    static_assert(!loses_members<T>,
                  "covey: this class adds members but inherits its serialize() or load(), so they would not be sent. Give it its own, "
                  "which may leave out a cache: template <class Archive> void serialize(Archive& ar) { base::serialize(ar); ar(own); }");
}

}  // namespace detail

}  // namespace covey::wire
