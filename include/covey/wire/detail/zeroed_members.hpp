// Finds members that a class without a default constructor leaves out of its cereal functions, and that therefore arrive as zero.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/error.hpp>
#include <covey/wire/demangle.hpp>
#include <covey/wire/detail/member_bytes.hpp>
#include <covey/wire/placeholder.hpp>

#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <typeinfo>
#include <utility>

namespace covey::wire::detail {

/// The receiver creates a T from zero bytes.
template <class T>
concept starts_as_zero = zero_placeholder<T> && !std::default_initializable<T> && !custom_placeholder<T> && !has_member_placeholders<T>();

enum class omission : std::uint8_t {
    none,     ///< or it cannot be told
    of_zero,  ///< the members that are left out are zero anyway
    of_value
};

/// Finds the members that loading leaves untouched. They keep any bytes that they start with.
template <class Out, class In, class T>
omission find_omission(const T& value) {
    using bytes = std::array<unsigned char, sizeof(T)>;
    byte_buffer encoded;
    Out out(encoded);
    out(value);
    if (out.has_alternatives()) return omission::none;
    const auto loaded_over = [&](unsigned char fill) {
        bytes initial{};
        initial.fill(fill);
        T copy = std::bit_cast<T>(initial);
        In in(encoded);
        in(copy);
        return std::bit_cast<bytes>(copy);
    };
    const bytes sent = std::bit_cast<bytes>(value);
    const bytes over_zeros = loaded_over(0);
    const bytes over_ones = loaded_over(1);  // also valid for a bool
    const member_bytes<T> members(value);
    omission found = omission::none;
    for (std::size_t i = 0; i < sizeof(T); ++i) {
        if (members.kinds[i] == byte_kind::padding || over_zeros[i] != 0 || over_ones[i] != 1) continue;
        if (sent[i] != 0) return omission::of_value;
        found = omission::of_zero;
    }
    return found;
}

/// Throws errc::bad_argument if a member that is not zero would arrive as zero. A type that has sent all its members is not examined again.
template <class Out, class In, class T>
void check_zeroed_members(const T& value) {
    static constinit std::atomic<bool> is_complete{false};
    static constinit thread_local bool is_checking = false;
    if (is_complete.load(std::memory_order_relaxed) || std::exchange(is_checking, true)) return;
    omission found = omission::of_zero;
    try {
        found = find_omission<Out, In>(value);
    } catch (...) {
        // Sending or receiving it reports the error.
    }
    is_checking = false;
    if (found == omission::none) is_complete.store(true, std::memory_order_relaxed);
    if (found != omission::of_value) return;
    throw error(errc::bad_argument, covey::detail::demangle(typeid(T).name()) +
                                        " has no default constructor, so a member that its serialize() leaves out would arrive as zero: "
                                        "list the member, add a default constructor, or specialize covey::wire::placeholder");
}

}  // namespace covey::wire::detail
