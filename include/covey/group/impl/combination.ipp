#pragma once

#include <covey/core/config.hpp>
#include <covey/group/detail/combination.hpp>

#include <cstdint>
#include <cstring>
#include <type_traits>

namespace covey::detail {

namespace group_ops {

/// Sets the default floating-point modes while it lives. Two ranks that add the same numbers would otherwise disagree if one of them
/// flushes denormals to zero, as programs linked with -ffast-math do.
class default_float_modes {
public:
    default_float_modes() noexcept : m_before(get()) {
        if ((m_before & mask) != 0) set(m_before & ~mask);
    }
    default_float_modes(const default_float_modes&) = delete;
    default_float_modes& operator=(const default_float_modes&) = delete;
    ~default_float_modes() {
        if ((m_before & mask) != 0) set(m_before);
    }

private:
#if defined(__x86_64__)
    static constexpr std::uint64_t mask = 0xe040;  // MXCSR: flush to zero, rounding, denormals are zero
    static std::uint64_t get() noexcept { return __builtin_ia32_stmxcsr(); }
    static void set(std::uint64_t modes) noexcept { __builtin_ia32_ldmxcsr(static_cast<unsigned>(modes)); }
#elif defined(__aarch64__)
    static constexpr std::uint64_t mask = 0x3c00000;  // FPCR: default NaN, flush to zero, rounding
    static std::uint64_t get() noexcept {
        std::uint64_t modes = 0;
        asm volatile("mrs %0, fpcr" : "=r"(modes));
        return modes;
    }
    static void set(std::uint64_t modes) noexcept { asm volatile("msr fpcr, %0" : : "r"(modes) : "memory"); }
#else
    static constexpr std::uint64_t mask = 0;
    static std::uint64_t get() noexcept { return 0; }
    static void set(std::uint64_t) noexcept {}
#endif
    std::uint64_t m_before;
};

template <class T, reduction_kind How>
[[gnu::always_inline]] inline void combine_vector(std::byte* out, const std::byte* first, const std::byte* second) noexcept {
    // NOLINTNEXTLINE(modernize-use-using): GCC ignores the attribute in an alias of a dependent type
    typedef T lanes __attribute__((vector_size(16)));
    lanes a;
    lanes b;
    std::memcpy(&a, first, sizeof a);
    std::memcpy(&b, second, sizeof b);
    if constexpr (How == reduction_kind::sum) {
        a = a + b;
    } else if constexpr (How == reduction_kind::product) {
        a = a * b;
    } else {
        auto takes_second = How == reduction_kind::minimum ? b < a : a < b;
        // A comparison alone keeps a NaN only in the first operand, so the result would depend on which rank has it.
        if constexpr (std::is_floating_point_v<T>) takes_second |= b != b;  // NOLINT(misc-redundant-expression): finds NaNs
        a = takes_second ? b : a;
    }
    std::memcpy(out, &a, sizeof a);
}

/// Both operand orders run the same instructions, because the compiler may commute an addition, which selects another NaN. Vectors
/// of 16 bytes keep up with memory that another core has written, and need no dispatch by processor.
template <class T, reduction_kind How>
[[gnu::noinline]] void combine_vectors(std::byte* out, const std::byte* first, const std::byte* second, std::size_t bytes) noexcept {
    constexpr std::size_t width = 16;
    std::size_t i = 0;
#pragma GCC unroll 4
    for (; i + width <= bytes; i += width) combine_vector<T, How>(out + i, first + i, second + i);
    if (i == bytes) return;
    std::byte a[width] = {};
    std::byte b[width] = {};
    std::memcpy(a, first + i, bytes - i);
    std::memcpy(b, second + i, bytes - i);
    combine_vector<T, How>(a, a, b);
    std::memcpy(out + i, a, bytes - i);
}

template <class T, reduction_kind How>
void builtin_kernel(const void*, std::byte* into, const std::byte* from, std::size_t bytes, bool is_reversed) noexcept {
    const default_float_modes modes;
    combine_vectors<T, How>(into, is_reversed ? from : into, is_reversed ? into : from, bytes);
}

/// `Wrapping` is T, or for signed integers the unsigned type, whose overflow is defined.
template <class T, class Wrapping = T>
combination::kernel kernel_for(reduction_kind how) noexcept {
    if (how == reduction_kind::sum) return &builtin_kernel<Wrapping, reduction_kind::sum>;
    if (how == reduction_kind::product) return &builtin_kernel<Wrapping, reduction_kind::product>;
    return how == reduction_kind::minimum ? &builtin_kernel<T, reduction_kind::minimum> : &builtin_kernel<T, reduction_kind::maximum>;
}

template <class Unsigned>
combination::kernel integer_kernel(const operation& of) noexcept {
    return of.element == element_kind::integer ? kernel_for<std::make_signed_t<Unsigned>, Unsigned>(of.how) : kernel_for<Unsigned>(of.how);
}

}  // namespace group_ops

COVEY_INLINE combination builtin_combination(const operation& of) noexcept {
    if (of.element == element_kind::real)
        return {of.element_bytes == sizeof(float) ? group_ops::kernel_for<float>(of.how) : group_ops::kernel_for<double>(of.how)};
    switch (of.element_bytes) {
        case 1: return {group_ops::integer_kernel<std::uint8_t>(of)};
        case 2: return {group_ops::integer_kernel<std::uint16_t>(of)};
        case 4: return {group_ops::integer_kernel<std::uint32_t>(of)};
        default: return {group_ops::integer_kernel<std::uint64_t>(of)};
    }
}

}  // namespace covey::detail
