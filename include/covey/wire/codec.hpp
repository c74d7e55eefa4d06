// Values to bytes and back.
#pragma once

#include <covey/wire/apart.hpp>
#include <covey/wire/detail/key_functions.hpp>
#include <covey/wire/serializable.hpp>

#include <cstddef>
#include <tuple>
#include <typeinfo>

namespace covey::wire {

namespace detail {

template <class... Ts>
inline constexpr bool all_native = ((way_of<Ts> == way::native) && ...);

/// Rethrows the exception being handled as `error{code}`, with the value at fault in front: "value 2 of 3 (std::string)".
[[noreturn]] void rethrow_for_value(errc code, std::size_t index, std::size_t count, const char* mangled_type);

[[noreturn]] void throw_left_over(std::uint64_t bytes);

template <class... Ts>
void encode(byte_buffer& out, apart_output* apart, const Ts&... values) {
    (require_serializable<Ts>(), ...);
    if constexpr (sizeof...(Ts) != 0 && (serializable<Ts> && ...)) {
        using archive_type = std::conditional_t<all_native<Ts...>, native_output, output_archive>;
        const std::size_t before = out.size();
        std::size_t index = 0;
        const char* type = nullptr;
        try {
            archive_type archive(out, apart);
            ((++index, type = typeid(Ts).name(), archive(values)), ...);
            archive.check();
        } catch (...) {
            out.truncate(before);
            if (apart != nullptr) apart->clear();
            rethrow_for_value(errc::bad_argument, index, sizeof...(Ts), type);
        }
    }
}

template <class... Ts>
void decode_into(bytes_view in, apart_input* apart, Ts&... values) {
    (require_serializable<Ts>(), ...);
    if constexpr ((serializable<Ts> && ...)) {
        using archive_type = std::conditional_t<all_native<Ts...>, native_input, input_archive>;
        std::size_t left = in.size();
        if constexpr (sizeof...(Ts) != 0) {
            std::size_t index = 0;
            const char* type = nullptr;
            try {
                archive_type archive(in, apart);
                ((++index, type = typeid(Ts).name(), archive(values)), ...);
                left = archive.left();
            } catch (...) {
                rethrow_for_value(errc::bad_message, index, sizeof...(Ts), type);
            }
        }
        if (left != 0) throw_left_over(left);
        if (apart != nullptr && apart->unclaimed() != 0) throw_left_over(apart->unclaimed());
    }
}

/// Whether a value may be large, or a plain struct with such a member.
template <class T>
consteval bool find_large() {
    if constexpr (is_numbers<T>) {
        return true;
    } else if constexpr (!has_layout<T> && !has_cereal<T> && !mentions_cereal<T> && plain_aggregate<T>) {
        return []<class... Members>(type_list<Members...>) { return (find_large<Members>() || ...); }(member_types<T>{});
    } else {
        return false;
    }
}

}  // namespace detail

/// Values of these types may be large, so that it is worth while to send them with encode_apart: contiguous containers of numbers, and
/// plain structs that may have one among their members.
template <class... Ts>
inline constexpr bool may_be_large = (detail::find_large<Ts>() || ...);

/// Appends the values to `out`. Convert arguments to the parameter types first: "x" is no std::string here. Throws
/// errc::bad_argument, naming the value, for one that nobody could read back (nested deeper than bounds::depth_max, a
/// variant without a value, ...); `out` is then as before. Thread-safe as far as the arguments are.
template <class... Ts>
void encode(byte_buffer& out, const Ts&... values) {
    detail::encode(out, static_cast<apart_output*>(nullptr), values...);
}
/// The same, but large values are left out, and named in `apart`.
template <class... Ts>
void encode_apart(byte_buffer& out, apart_output& apart, const Ts&... values) {
    detail::encode(out, &apart, values...);
}

/// Reads the values that `encode` wrote, all of `in`. Throws errc::bad_message, naming the value, for bytes that are
/// truncated, too many, or no such values, whatever they are; see `bounds` for what it may allocate meanwhile. An
/// exception that user code throws while it loads is reported the same way.
template <class... Ts>
void decode_into(bytes_view in, Ts&... values) {
    detail::decode_into(in, static_cast<apart_input*>(nullptr), values...);
}
/// Reads what `encode_apart` wrote: the values are there when `apart` is complete.
template <class... Ts>
void decode_apart(bytes_view in, apart_input& apart, Ts&... values) {
    detail::decode_into(in, &apart, values...);
}

/// As decode_into, returning the value.
template <class T>
[[nodiscard]] T decode(bytes_view in) {
    require_serializable<T>();
    T value = make_placeholder<T>();
    decode_into(in, value);
    return value;
}

/// As decode_into, returning the values.
template <class... Ts>
[[nodiscard]] std::tuple<Ts...> decode_tuple(bytes_view in) {
    (require_serializable<Ts>(), ...);
    if constexpr ((serializable<Ts> && ...)) {
        auto values = make_placeholder<std::tuple<Ts...>>();
        std::apply([in](Ts&... each) { decode_into(in, each...); }, values);
        return values;
    }
}

}  // namespace covey::wire

#ifndef COVEY_COMPILED
#include <covey/wire/impl/codec.ipp>
#endif
