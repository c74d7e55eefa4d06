// The checksum of an object's bytes. It is never stored beyond a job, so it may change.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/hash.hpp>
#include <covey/object/detail/copy.hpp>

#include <algorithm>
#include <array>
#include <bit>
#include <concepts>
#include <cstdint>
#include <cstring>

namespace covey::detail {

/// It also calls `on_line` with the offset of each whole 64 bytes. There are several lanes, because a multiplication takes some cycles.
template <std::invocable<std::size_t> Visit>
std::uint64_t checksum_lines(bytes_view bytes, Visit on_line) noexcept {
    std::array<std::uint64_t, 8> lanes{1, 2, 3, 4, 5, 6, 7, 8};
    static_assert(sizeof lanes == copied_line_bytes);
    const auto add = [&lanes](const std::byte* block) {
#pragma GCC unroll 8
        for (std::size_t k = 0; k < lanes.size(); ++k) {
            std::uint64_t word = 0;
            std::memcpy(&word, block + k * sizeof word, sizeof word);
            lanes[k] = std::rotl((lanes[k] ^ word) * 0x9e3779b97f4a7c15ULL, 29);
        }
    };
    std::size_t at = 0;
    for (; bytes.size() - at >= sizeof lanes; at += sizeof lanes) {
        on_line(at);
        add(bytes.data() + at);
    }
    if (at != bytes.size()) {
        std::array<std::byte, sizeof lanes> tail{};
        std::ranges::copy(bytes.subspan(at), tail.begin());
        add(tail.data());
    }
    std::uint64_t sum = bytes.size();
    for (const std::uint64_t lane : lanes) sum = hash_combine(sum, lane);
    return sum;
}

/// Copies past the caches, and returns the checksum, in one pass. `to` is aligned to 64 bytes.
inline std::uint64_t copy_with_checksum(std::byte* to, bytes_view from) noexcept {
    const std::uint64_t sum = checksum_lines(from, [to, from](std::size_t at) { copy_line_past_caches(to + at, from.data() + at); });
    await_copied_lines();
    const std::size_t whole = from.size() / copied_line_bytes * copied_line_bytes;
    std::ranges::copy(from.subspan(whole), to + whole);
    return sum;
}

}  // namespace covey::detail
