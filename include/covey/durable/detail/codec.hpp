// Users' values as stored bytes.
#pragma once

#include <covey/core/function.hpp>
#include <covey/wire/aggregate.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <concepts>
#include <string>
#include <string_view>

namespace covey {
template <class T>
class object;
}

namespace covey::durable::detail {

template <template <class> class Trait, class T, class... Seen>
consteval bool has_part();

template <template <class> class Trait, class... Seen, class... Ts>
consteval bool any_has_part(wire::type_list<Ts...>) {
    return (has_part<Trait, std::remove_cv_t<std::remove_all_extents_t<Ts>>, Seen...>() || ...);
}

/// Returns true if the trait holds for T or for anything in it. What a serialize() function writes is invisible here.
template <template <class> class Trait, class T, class... Seen>
consteval bool has_part() {
    if constexpr (Trait<T>::value) {
        return true;
    } else if constexpr (std::is_class_v<T> && !(std::same_as<T, Seen> || ...)) {
        if constexpr (wire::has_layout<T>) {
            return any_has_part<Trait, T, Seen...>(typename wire::layout<T>::parts{});
        } else if constexpr (!wire::detail::mentions_cereal<T> && wire::plain_aggregate<T>) {
            return any_has_part<Trait, T, Seen...>(wire::member_types<T>{});
        }
    }
    return false;
}

template <class T>
struct is_object_handle : std::bool_constant<wire::detail::is_a<T, object>> {};

/// Handles behind a serialize() function are left to encode_checked().
template <class T>
consteval bool shows_handle() {
    return has_part<is_object_handle, T>();
}

/// Returns what `write` appends. Throws errc::bad_argument if that holds a handle or is too large to record.
std::string encode_checked(function_ref<void(byte_buffer&)> write);

template <class... Ts>
std::string encode(const Ts&... values) {
    static_assert(!(shows_handle<Ts>() || ...),
                  "covey: an object handle does not survive a restart: store the value, or put it in a volume and store its path");
    return encode_checked([&](byte_buffer& out) { wire::encode(out, values...); });
}

template <class T>
T decode(std::string_view bytes) {
    return wire::decode<T>(as_bytes_view(bytes));
}

}  // namespace covey::durable::detail
