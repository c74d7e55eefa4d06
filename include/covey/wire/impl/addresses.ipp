#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/wire/demangle.hpp>
#include <covey/wire/detail/addresses.hpp>

#include <algorithm>
#include <cstring>

#include <sys/mman.h>
#include <unistd.h>

namespace covey::wire::detail {

/// Returns true if the address belongs to a page of this process.
inline bool is_mapped_here(std::uintptr_t address) noexcept {
    // Linux maps nothing outside of this range, which excludes small integers and most real numbers.
    constexpr std::uint64_t lowest = 4096;
    constexpr std::uint64_t highest = std::uint64_t{1} << 56U;
    if (address < lowest || address >= highest) return false;
    const auto page_size = static_cast<std::uintptr_t>(::sysconf(_SC_PAGESIZE));
    unsigned char is_resident = 0;
    // NOLINTNEXTLINE(performance-no-int-to-ptr): it is not dereferenced
    return ::mincore(reinterpret_cast<void*>(address - address % page_size), 1, &is_resident) == 0;
}

COVEY_INLINE std::vector<std::size_t> address_offsets(std::span<const byte_kind> kinds) {
    std::vector<std::size_t> offsets;
    for (std::size_t offset = 0; offset + sizeof(void*) <= kinds.size(); offset += sizeof(void*)) {
        const auto word = kinds.subspan(offset, sizeof(void*));
        if (std::ranges::all_of(word, [](byte_kind each) { return each == byte_kind::maybe_address; })) offsets.push_back(offset);
    }
    return offsets;
}

COVEY_INLINE bool has_address_at(const std::vector<std::size_t>& offsets, const void* values, std::size_t count,
                                 std::size_t size) noexcept {
    for (std::size_t i = 0; i < count; ++i) {
        for (const std::size_t offset : offsets) {
            std::uintptr_t word = 0;
            std::memcpy(&word, static_cast<const std::byte*>(values) + i * size + offset, sizeof word);
            // A number may share its place with a pointer in a union, and only Clang tells the two apart at all.
            if (is_mapped_here(word)) return true;
        }
    }
    return false;
}

COVEY_INLINE void throw_holds_address(const std::type_info& type, const char* how) {
    constexpr const char* cause =
        ", but holds an address of this process (a pointer, reference, view or iterator), which is invalid on another peer: send the "
        "data that it refers to";
    throw error(errc::bad_argument, covey::detail::concat({"a ", covey::detail::demangle(type.name()), " is sent as bytes ", how, cause}));
}

}  // namespace covey::wire::detail
