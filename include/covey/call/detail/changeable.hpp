// Decides which of a map's shared arguments each call needs its own copy of.
#pragma once

#include <covey/call/detail/value_size.hpp>
#include <covey/wire/detail/unshare.hpp>

#include <cstddef>
#include <cstdint>
#include <type_traits>
#include <utility>

namespace covey::detail {

/// The compiler cannot list the members of a class with cereal functions, so any of them may be mutable.
template <class T>
struct hides_members : std::bool_constant<!wire::has_layout<T> && !std::is_empty_v<T> && wire::detail::has_cereal<T>> {};

template <class T>
concept has_hidden_members = wire::serializable<T> && wire::detail::find_part<hides_members, T>();

/// A function may be able to change a T through a const reference or a shallow copy.
template <class T>
concept maybe_changeable = has_hidden_members<T> || wire::detail::may_share<T> || wire::detail::find_part<wire::detail::escapes_const, T>();

/// Returns true if it can. A value with cereal functions or polymorphic pointers is encoded to find out.
template <class T>
bool is_changeable([[maybe_unused]] const T& value) {
    constexpr bool is_polymorphic = wire::detail::find_part<wire::detail::is_polymorphic_pointer, T>();
    if constexpr ((wire::detail::shares<T> && !is_polymorphic) || wire::detail::find_part<wire::detail::escapes_const, T>()) {
        return true;
    } else if constexpr (wire::detail::may_share<T>) {
        if (!is_polymorphic && !wire::detail::cereal_may_share.load(std::memory_order_relaxed)) return false;
        byte_buffer bytes;
        wire::output_archive archive(bytes);
        const bool was_measuring = std::exchange(is_measuring, true);
        try {
            archive(value);
        } catch (...) {
            is_measuring = was_measuring;
            return true;  // copying it reports the error
        }
        is_measuring = was_measuring;
        return archive.has_shared_mutable();
    } else {
        return false;
    }
}

enum class copy_method : std::uint8_t { none, constructor, encoding };

/// A value with hidden members is copied, because any of them may be mutable.
template <class T>
copy_method copy_method_of(const T& value) {
    if (detail::is_changeable(value)) return copy_method::encoding;
    if constexpr (has_hidden_members<T>) {
        return wire::copyable<T> ? copy_method::constructor : copy_method::encoding;
    } else {
        return copy_method::none;
    }
}

}  // namespace covey::detail
