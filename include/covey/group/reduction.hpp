// How the elements of several ranks become one.
#pragma once

#include <cstdint>
#include <type_traits>

namespace covey {

/// Of a reduction, as it is compared between ranks.
enum class reduction_kind : std::uint8_t { none, sum, product, minimum, maximum, other };

/// `sum(a, b)` and its like are functions of two elements. Any other callable may stand in their place on the CPU, if it is the same on all
/// ranks and associative. Its operands keep the order of the ranks.
struct sum_t {
    static constexpr reduction_kind kind = reduction_kind::sum;  ///< by which the library knows it
    template <class T>
    constexpr T operator()(const T& a, const T& b) const {
        return static_cast<T>(a + b);
    }
};
/// The product of two elements; see sum_t.
struct product_t {
    static constexpr reduction_kind kind = reduction_kind::product;  ///< by which the library knows it
    template <class T>
    constexpr T operator()(const T& a, const T& b) const {
        return static_cast<T>(a * b);
    }
};
/// The lesser one of two elements; see sum_t.
struct minimum_t {
    static constexpr reduction_kind kind = reduction_kind::minimum;  ///< by which the library knows it
    template <class T>
    constexpr T operator()(const T& a, const T& b) const {
        if constexpr (std::is_floating_point_v<T>) {
            if (b != b) return b;  // a NaN
        }
        return b < a ? b : a;
    }
};
/// The greater one of two elements; see sum_t.
struct maximum_t {
    static constexpr reduction_kind kind = reduction_kind::maximum;  ///< by which the library knows it
    template <class T>
    constexpr T operator()(const T& a, const T& b) const {
        if constexpr (std::is_floating_point_v<T>) {
            if (b != b) return b;  // a NaN
        }
        return a < b ? b : a;
    }
};
/// To be given to all_reduce() and reduce_scatter(). @{
inline constexpr sum_t sum{};
inline constexpr product_t product{};
inline constexpr minimum_t minimum{};
inline constexpr maximum_t maximum{};
/// @}

}  // namespace covey
