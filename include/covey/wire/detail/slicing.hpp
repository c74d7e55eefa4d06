// Refuses to copy only the base class of a polymorphic object.
#pragma once

#include <covey/core/config.hpp>

#include <tuple>
#include <type_traits>
#include <typeinfo>

namespace covey::wire::detail {

/// A reference to a T may refer to a derived object that behaves differently.
template <class T>
concept sliceable = std::is_polymorphic_v<T> && !std::is_final_v<T>;

/// Throws errc::bad_argument.
[[noreturn]] void throw_sliced(const std::type_info& actual, const std::type_info& copied);

/// True for a wrapper that converts to a reference to a T, such as std::reference_wrapper.
template <class Wrapper, class T>
inline constexpr bool refers_to = false;
template <template <class> class Wrapper, class U, class T>
    requires std::is_base_of_v<T, U>
inline constexpr bool refers_to<Wrapper<U>, T> = std::is_convertible_v<const Wrapper<U>&, const U&>;

/// Throws errc::bad_argument if converting the argument to a T would slice it. Does nothing unless T is polymorphic.
template <class T, class Arg>
void refuse_sliced([[maybe_unused]] const Arg& argument) {
    if constexpr (sliceable<T>) {
        if constexpr (std::is_base_of_v<T, Arg> || refers_to<Arg, T>) {
            const T& object = argument;
            if (typeid(object) != typeid(T)) throw_sliced(typeid(object), typeid(T));
        }
    }
}

/// The same for arguments that initialize a tuple.
template <class... Ts, class... Args>
void refuse_sliced_in(std::type_identity<std::tuple<Ts...>> /*values*/, [[maybe_unused]] const Args&... arguments) {
    if constexpr (sizeof...(Ts) == sizeof...(Args) && (sliceable<Ts> || ...)) (detail::refuse_sliced<Ts>(arguments), ...);
}

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/slicing.ipp>
#endif
