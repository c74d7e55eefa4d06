#pragma once

#include <covey/core/hash.hpp>
#include <covey/wire/detail/borrowed.hpp>
#include <covey/wire/detail/warnings.hpp>

#include <cstring>

namespace covey::wire::detail {

COVEY_INLINE std::uint64_t borrowed_sample::hash_of(bytes_view all) noexcept {
    constexpr std::size_t steps = 31;
    std::uint64_t hash = 0;
    for (std::size_t i = 0; i <= steps; ++i) {
        std::uint64_t word = 0;
        std::memcpy(&word, all.data() + (all.size() - sizeof word) * i / steps, sizeof word);
        hash = hash_combine(hash, word);
    }
    return hash | 1U;
}

COVEY_INLINE void borrowed_sample::warn_of_change() noexcept {
    warn_once(
        "data of 64 KiB or more was changed between a call and its start, or during a send, so the new values may be sent. A span, a "
        "string_view, a named "
        "value of put() and the input of a collective are not copied at that size: await the call first, or pass a copy");
}

}  // namespace covey::wire::detail
