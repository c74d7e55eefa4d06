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

template <class T>
inline constexpr bool is_object_handle = false;
template <class T>
inline constexpr bool is_object_handle<object<T>> = true;

template <class T, class... Seen>
consteval bool shows_handle();

template <class... Seen, class... Ts>
consteval bool any_shows_handle(wire::type_list<Ts...>) {
    return (shows_handle<std::remove_cv_t<std::remove_all_extents_t<Ts>>, Seen...>() || ...);
}

/// Handles behind a serialize() function are invisible here; encode_checked() finds them.
template <class T, class... Seen>
consteval bool shows_handle() {
    if constexpr (is_object_handle<T>) {
        return true;
    } else if constexpr (std::is_class_v<T> && !(std::same_as<T, Seen> || ...)) {
        if constexpr (wire::has_layout<T>) {
            return any_shows_handle<T, Seen...>(typename wire::layout<T>::parts{});
        } else if constexpr (wire::plain_aggregate<T>) {
            return any_shows_handle<T, Seen...>(wire::member_types<T>{});
        }
    }
    return false;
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
