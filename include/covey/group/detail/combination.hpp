// Element-wise reductions on bytes.
#pragma once

#include <covey/group/detail/operation.hpp>
#include <covey/group/reduction.hpp>

#include <concepts>
#include <cstddef>
#include <type_traits>

namespace covey::detail {

/// `into[i] = f(into[i], from[i])`, or with `is_reversed`, `f(from[i], into[i])`. The ranges do not overlap.
struct combination {
    using kernel = void (*)(const void* f, std::byte* into, const std::byte* from, std::size_t bytes, bool is_reversed);

    kernel function = nullptr;
    const void* f = nullptr;
};

/// The library has a vectorized kernel for these, whatever the flags that the caller is compiled with.
template <class T, class Reduction>
concept builtin_reduction =
    (std::same_as<T, float> || std::same_as<T, double> || (std::integral<T> && !std::same_as<T, bool> && sizeof(T) <= 8)) &&
    (std::same_as<Reduction, sum_t> || std::same_as<Reduction, product_t> || std::same_as<Reduction, minimum_t> ||
     std::same_as<Reduction, maximum_t>);

/// Returns the kernel for an operation on a builtin_reduction. Equal operands give equal bits in every process: the kernel ignores the
/// thread's rounding and denormal modes on x86-64 and AArch64.
combination builtin_combination(const operation& of) noexcept;

/// The inner loop has a constant length, without which GCC does not vectorize at -O2.
template <class T, class Reduction>
void combine_elements(const Reduction& f, T* __restrict into, const T* __restrict from, std::size_t count) {
    constexpr std::size_t block = 16;
    std::size_t i = 0;
    for (; i + block <= count; i += block) {
        for (std::size_t k = 0; k < block; ++k) into[i + k] = f(into[i + k], from[i + k]);
    }
    for (; i < count; ++i) into[i] = f(into[i], from[i]);
}

/// The kernel for any other reduction.
template <class T, class Reduction>
void combine_with(const void* f, std::byte* into, const std::byte* from, std::size_t bytes, bool is_reversed) {
    const Reduction& each = *static_cast<const Reduction*>(f);
    T* const mine = reinterpret_cast<T*>(into);
    const T* const other = reinterpret_cast<const T*>(from);
    const std::size_t count = bytes / sizeof(T);
    if (!is_reversed) return combine_elements(each, mine, other, count);
    for (std::size_t i = 0; i < count; ++i) mine[i] = each(other[i], mine[i]);
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/combination.ipp>
#endif
