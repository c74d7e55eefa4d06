// Tells the members of any trivially copyable type from its padding, also private members and the captures of a lambda.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <type_traits>

namespace covey::wire::detail {

/// Only Clang can tell `number` from `maybe_address`. Bytes of which nothing is known count as padding.
enum class byte_kind : std::uint8_t { padding = 0, number = 1, maybe_address = 0xff };

#if defined(__clang__) && !defined(__NVCC__)

inline constexpr bool knows_pointers = true;

/// The "printf" of __builtin_dump_struct, which passes each scalar member, and a pointer to any other.
class member_marker {
public:
    member_marker(const void* object, std::size_t size, byte_kind* kinds) noexcept
        : m_begin(reinterpret_cast<std::uintptr_t>(object)), m_size(size), m_kinds(kinds) {}

    template <class T>
    void mark(T& member) noexcept {
        const std::size_t offset = reinterpret_cast<std::uintptr_t>(std::addressof(member)) - m_begin;
        if (offset >= m_size) {
            m_has_reference = true;
        } else if constexpr (std::is_array_v<T>) {
            for (auto& each : member) mark(each);
        } else if constexpr (std::is_class_v<T> || std::is_union_v<T>) {
            if constexpr (requires { __builtin_dump_struct(std::addressof(member), *this); }) {
                __builtin_dump_struct(std::addressof(member), *this);
            }
        } else {
            constexpr byte_kind kind = std::is_pointer_v<T> ? byte_kind::maybe_address : byte_kind::number;
            for (std::size_t i = offset; i < offset + sizeof(T) && i < m_size; ++i) {
                if (m_kinds[i] != byte_kind::maybe_address) m_kinds[i] = kind;  // the members of a union overlap
            }
        }
    }
    /// Nothing tells where a reference member is stored, so it may be in any gap.
    void mark_references() noexcept {
        for (std::size_t i = 0; m_has_reference && i < m_size; ++i) {
            if (m_kinds[i] == byte_kind::padding) m_kinds[i] = byte_kind::maybe_address;
        }
    }

    void operator()(const char* /*format*/, ...) const noexcept {}
    template <class Field>
    // NOLINTNEXTLINE(cppcoreguidelines-missing-std-forward): only its value category matters
    void operator()(const char* /*format*/, const char* /*indent*/, const char* /*type*/, const char* /*name*/, Field&& field) noexcept {
        if constexpr (std::is_lvalue_reference_v<Field>) {
            mark(field);
        } else if constexpr (requires { sizeof(std::remove_pointer_t<Field>); }) {
            mark(*field);
        } else {
            m_has_reference = true;
        }
    }

private:
    std::uintptr_t m_begin;
    std::size_t m_size;
    byte_kind* m_kinds;
    bool m_has_reference = false;
};

#else

inline constexpr bool knows_pointers = false;

#endif

/// The kind of each byte of a T.
template <class T>
struct member_bytes {
    explicit member_bytes([[maybe_unused]] const T& any) noexcept {
#if defined(__clang__) && !defined(__NVCC__)
        member_marker marker(std::addressof(any), sizeof(T), kinds.data());
        marker.mark(any);
        marker.mark_references();
#elif !defined(__clang__) && !defined(__NVCC__)
        kinds.fill(byte_kind::maybe_address);
        __builtin_clear_padding(static_cast<T*>(static_cast<void*>(kinds.data())));
#else
        if constexpr (std::has_unique_object_representations_v<T>) kinds.fill(byte_kind::maybe_address);
#endif
    }

    alignas(T) std::array<byte_kind, sizeof(T)> kinds{};
};

}  // namespace covey::wire::detail
