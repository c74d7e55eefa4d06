// How much memory an argument or result owns, for backpressure.
#pragma once

#include <covey/wire/codec.hpp>
#include <covey/wire/held_view.hpp>

#include <cstddef>
#include <optional>
#include <span>
#include <tuple>
#include <type_traits>

namespace covey::detail {

/// A value that is small whatever it holds, so that a count of such values bounds their memory.
template <class T>
concept always_small = std::is_void_v<T> || (std::is_trivially_destructible_v<T> && sizeof(T) <= 1024);

/// Excludes JSON values, which are containers of themselves.
template <class T>
concept standard_container = wire::has_layout<T> && requires(const T& all) {
    all.get_allocator();
    all.size();
    requires !std::is_same_v<typename T::value_type, T>;
};

/// True while this thread encodes a value only to learn its size. Handles then leave their reference counts alone.
inline constinit thread_local bool is_measuring = false;

template <class T>
std::size_t encoded_size(const T& value) noexcept {
    const bool was_measuring = std::exchange(is_measuring, true);
    std::size_t bytes = 0;
    try {
        byte_buffer out;
        wire::apart_output apart;
        wire::encode_apart(out, apart, value);
        bytes = out.size() + apart.bytes();
    } catch (...) {
        // The call reports the error if it has to send the value.
    }
    is_measuring = was_measuring;
    return bytes;
}

/// Returns about how many bytes the value owns outside itself. Classes whose members are hidden are encoded to find out.
template <class T>
std::size_t owned_bytes(const T& value) noexcept;

template <class Container>
std::size_t element_bytes(const Container& all) noexcept {
    std::size_t bytes = all.size() * sizeof(typename Container::value_type);
    if constexpr (!std::is_trivially_destructible_v<typename Container::value_type>) {
        for (const auto& each : all) bytes += detail::owned_bytes(each);
    }
    return bytes;
}

template <class T>
std::size_t owned_bytes([[maybe_unused]] const T& value) noexcept {
    [[maybe_unused]] const auto sum = [](const auto&... each) { return (std::size_t{0} + ... + detail::owned_bytes(each)); };
    if constexpr (std::is_trivially_destructible_v<T>) {  // NOLINT(bugprone-branch-clone): it must come first
        return 0;
    } else if constexpr (wire::detail::is_a<T, std::tuple> || wire::detail::is_a<T, std::pair>) {
        return std::apply(sum, value);
    } else if constexpr (wire::detail::is_a<T, std::optional>) {
        return value ? detail::owned_bytes(*value) : 0;
    } else if constexpr (wire::detail::is_a<T, wire::held_view>) {
        return detail::element_bytes(value.view());
    } else if constexpr (standard_container<T>) {
        return detail::element_bytes(value);
    } else if constexpr (wire::serializable<T>) {
        if constexpr (wire::has_layout<T> || wire::detail::has_cereal<T> || !wire::plain_aggregate<T>) {
            return detail::encoded_size(value);
        } else {
            return wire::with_members(value, sum);
        }
    } else if constexpr (std::is_array_v<T>) {
        return detail::element_bytes(std::span(value)) - sizeof(T);
    } else {
        return 0;
    }
}

/// Returns about how many bytes the value takes in all.
template <class T>
std::size_t size_in_memory(const T& value) noexcept {
    return sizeof(T) + detail::owned_bytes(value);
}

}  // namespace covey::detail
