// Finds members that a class without a default constructor leaves out of its cereal functions, and that therefore arrive as zero.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/wire/demangle.hpp>
#include <covey/wire/detail/member_bytes.hpp>
#include <covey/wire/detail/warnings.hpp>
#include <covey/wire/placeholder.hpp>

#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <typeinfo>

namespace covey::wire::detail {

/// The receiver creates a T from zero bytes.
template <class T>
concept starts_as_zero = zero_placeholder<T> && !std::default_initializable<T> && !custom_placeholder<T> && !has_member_placeholders<T>();

/// Returns true if loading leaves a member untouched that is not zero in `value`. Such a member keeps any bytes that it starts with.
template <class Out, class In, class T>
bool has_zeroed_member(const T& value) {
    using bytes = std::array<unsigned char, sizeof(T)>;
    byte_buffer encoded;
    Out out(encoded);
    out(value);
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
    for (std::size_t i = 0; i < sizeof(T); ++i) {
        if (members.kinds[i] != byte_kind::padding && over_zeros[i] == 0 && over_ones[i] == 1 && sent[i] != 0) return true;
    }
    return false;
}

/// Examines the first value of T that is sent, and warns of such a member.
template <class Out, class In, class T>
void check_zeroed_members(const T& value) {
    static constinit std::atomic<bool> is_checked{false};
    if (is_checked.load(std::memory_order_relaxed) || is_checked.exchange(true, std::memory_order_relaxed)) return;
    try {
        if (!has_zeroed_member<Out, In>(value)) return;
    } catch (...) {
        return;  // sending or receiving it reports the error
    }
    warn_once(covey::detail::demangle(typeid(T).name()) +
              " has no default constructor, so a member that its serialize() leaves out arrives as zero: list the member, add a default "
              "constructor, or specialize covey::wire::placeholder");
}

}  // namespace covey::wire::detail
