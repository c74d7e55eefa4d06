// Finds addresses of this process in values that are sent as their bytes.
#pragma once

#include <covey/core/config.hpp>
#include <covey/wire/detail/member_bytes.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <span>
#include <type_traits>
#include <typeinfo>

namespace covey::wire::detail {

/// Returns true if the address belongs to a page of this process.
bool is_mapped_here(std::uint64_t address) noexcept;

/// Returns true if one of the values holds such an address. Examines at most `left` values and subtracts them; nothing is left after a find.
bool find_address(std::span<const byte_kind> kinds, const void* values, std::size_t count, std::atomic<std::size_t>& left) noexcept;

/// Warns that a value of this type holds an address. `how` says how it is sent.
void warn_of_address(const std::type_info& type, const char* how);

template <class T>
concept may_hold_address = alignof(T) >= alignof(void*) && !std::is_arithmetic_v<T> && !std::is_enum_v<T> && !std::is_empty_v<T>;

/// Returns true at most once for each T. The check needs system calls, so it ends after the first 16 KiB of values.
template <may_hold_address T>
bool finds_first_address(const void* values, std::size_t count) noexcept {
    constexpr std::size_t max_bytes = 16384;
    static constinit std::atomic<std::size_t> left{max_bytes / sizeof(T) + 1};
    if (count == 0 || left.load(std::memory_order_relaxed) == 0) return false;
    static const member_bytes<T> members(*static_cast<const T*>(values));
    return find_address(members.kinds, values, count, left);
}

/// Warns if these values, which are about to be sent as bytes, hold an address.
template <class T>
void check_addresses([[maybe_unused]] const T* values, [[maybe_unused]] std::size_t count, [[maybe_unused]] const char* how) {
    if constexpr (may_hold_address<T>) {
        if (finds_first_address<T>(static_cast<const void*>(values), count)) warn_of_address(typeid(T), how);
    }
}

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/addresses.ipp>
#endif
