// Converts between numbers and the bits of FP16 and BF16 tensor elements.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <limits>

namespace covey::http {

namespace detail {

/// A binary floating-point format of 16 bits.
template <int FractionBits>
struct half_format {
    static constexpr int bias = (1 << (14 - FractionBits)) - 1;
    static constexpr int one = 1 << FractionBits;
    static constexpr int infinity = 0x8000 - one;

    static std::uint16_t encode(double value) noexcept {
        const int sign = std::signbit(value) ? 0x8000 : 0;
        if (!std::isfinite(value)) return static_cast<std::uint16_t>(sign | infinity | (std::isnan(value) ? one / 2 : 0));
        const int exponent = value == 0 ? 1 - bias : std::max(std::ilogb(value), 1 - bias);
        const auto significand = static_cast<int>(std::nearbyint(std::ldexp(std::fabs(value), FractionBits - exponent)));
        return static_cast<std::uint16_t>(sign | std::min((exponent + bias - 1) * one + significand, infinity));
    }

    static float decode(std::uint16_t bits) noexcept {
        using limits = std::numeric_limits<float>;
        const int magnitude = bits & 0x7fff;
        const int exponent = std::max(magnitude / one, 1);
        float value = magnitude == infinity ? limits::infinity() : limits::quiet_NaN();
        if (magnitude < infinity) value = std::ldexp(static_cast<float>(magnitude - (exponent - 1) * one), exponent - bias - FractionBits);
        return bits == magnitude ? value : -value;
    }
};

}  // namespace detail

/// Returns the bits of the nearest FP16 or BF16 value, the even one in a tie. A number that is too large becomes infinity. @{
inline std::uint16_t to_fp16(double value) noexcept { return detail::half_format<10>::encode(value); }
inline std::uint16_t to_bf16(double value) noexcept { return detail::half_format<7>::encode(value); }
/// @}

/// Returns the exact value of an FP16 or BF16 element. @{
inline float from_fp16(std::uint16_t bits) noexcept { return detail::half_format<10>::decode(bits); }
inline float from_bf16(std::uint16_t bits) noexcept { return detail::half_format<7>::decode(bits); }
/// @}

}  // namespace covey::http
