#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/wire/demangle.hpp>
#include <covey/wire/detail/addresses.hpp>
#include <covey/wire/detail/warnings.hpp>

#include <algorithm>
#include <cstring>

#include <sys/mman.h>
#include <unistd.h>

namespace covey::wire::detail {

COVEY_INLINE bool is_mapped_here(std::uint64_t address) noexcept {
    const auto page_size = static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
    unsigned char is_resident = 0;
    // NOLINTNEXTLINE(performance-no-int-to-ptr): it is not dereferenced
    return ::mincore(reinterpret_cast<void*>(static_cast<std::uintptr_t>(address - address % page_size)), 1, &is_resident) == 0;
}

COVEY_INLINE bool find_address(std::span<const byte_kind> kinds, const void* values, std::size_t count,
                               std::atomic<std::size_t>& left) noexcept {
    std::size_t before = left.load(std::memory_order_relaxed);
    while (!left.compare_exchange_weak(before, before - std::min(before, count), std::memory_order_relaxed)) {}
    count = std::min(before, count);

    // Linux maps nothing outside of this range, which excludes small integers and most real numbers.
    constexpr std::uint64_t lowest = 4096;
    constexpr std::uint64_t highest = std::uint64_t{1} << 56U;
    bool is_found = false;
    bool has_candidates = false;
    for (std::size_t offset = 0; offset + sizeof(void*) <= kinds.size() && !is_found; offset += sizeof(void*)) {
        const auto word_kinds = kinds.subspan(offset, sizeof(void*));
        if (!std::ranges::all_of(word_kinds, [](byte_kind each) { return each == byte_kind::maybe_address; })) continue;
        has_candidates = true;
        for (std::size_t i = 0; i < count && !is_found; ++i) {
            std::uintptr_t word = 0;
            std::memcpy(&word, static_cast<const std::byte*>(values) + i * kinds.size() + offset, sizeof word);
            is_found = word >= lowest && word < highest && is_mapped_here(word);
        }
    }
    if (is_found || !has_candidates) left.store(0, std::memory_order_relaxed);
    return is_found;
}

COVEY_INLINE void warn_of_address(const std::type_info& type, const char* how) {
    constexpr const char* cause =
        ", but seems to hold an address of this process (a pointer, reference, view or iterator), which is invalid on another peer: send "
        "the data that it refers to";
    warn_once(covey::detail::concat({"a ", covey::detail::demangle(type.name()), " is sent as bytes ", how, cause}));
}

}  // namespace covey::wire::detail
