// Finds addresses of this process in values that are sent as their bytes.
#pragma once

#include <covey/core/config.hpp>
#include <covey/wire/detail/member_bytes.hpp>

#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <type_traits>
#include <typeinfo>
#include <vector>

namespace covey::wire::detail {

/// Returns the offsets of the words that consist of byte_kind::maybe_address.
std::vector<std::size_t> address_offsets(std::span<const byte_kind> kinds);

/// Returns true if one of the values, which have `size` bytes each, has an address at one of the offsets.
bool has_address_at(const std::vector<std::size_t>& offsets, const void* values, std::size_t count, std::size_t size) noexcept;

/// Throws errc::bad_argument. `how` says how a value of this type is sent.
[[noreturn]] void throw_holds_address(const std::type_info& type, const char* how);

/// std::bit_cast is no constant expression for a type that contains a pointer, a reference or a union.
template <class T>
concept only_numbers =
    requires { typename std::bool_constant<(static_cast<void>(std::bit_cast<T>(std::array<char, sizeof(T)>{})), true)>; };

template <class T>
concept may_hold_address = alignof(T) >= alignof(void*) && !std::is_arithmetic_v<T> && !std::is_enum_v<T> && !std::is_empty_v<T> &&
                           (knows_pointers || !only_numbers<T>);

/// Returns true if one of these values of type T holds an address of this process.
template <may_hold_address T>
bool holds_address(const void* values, std::size_t count) {
    if (count == 0) return false;
    static const std::vector<std::size_t> offsets = address_offsets(member_bytes<T>(*static_cast<const T*>(values)).kinds);
    return !offsets.empty() && has_address_at(offsets, values, count, sizeof(T));
}

/// Throws errc::bad_argument if these values, which are about to be sent as bytes, hold an address. Only a compiler that knows their
/// pointers checks them, because among many numbers some equal an address.
template <class T>
void check_addresses([[maybe_unused]] const T* values, [[maybe_unused]] std::size_t count, [[maybe_unused]] const char* how) {
    if constexpr (knows_pointers && may_hold_address<T>) {
        if (holds_address<T>(static_cast<const void*>(values), count)) throw_holds_address(typeid(T), how);
    }
}

/// The same for one function object, with any compiler.
template <class F>
void check_captures([[maybe_unused]] const F& f) {
    if constexpr (may_hold_address<F>) {
        if (holds_address<F>(static_cast<const void*>(std::addressof(f)), 1)) throw_holds_address(typeid(F), "with its captures");
    }
}

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/addresses.ipp>
#endif
