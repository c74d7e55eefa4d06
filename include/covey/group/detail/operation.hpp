// What an operation of a group is, so that ranks which are not at the same one find out.
#pragma once

#include <covey/group/reduction.hpp>

#include <cstdint>
#include <string>
#include <type_traits>

namespace covey::detail {

enum class collective : std::uint8_t {
    barrier,
    all_reduce,
    reduce_scatter,
    broadcast,
    all_gather,
    message,
    reduce,
    gather,
    scatter,
    all_to_all,
    scan,
    split
};
enum class element_kind : std::uint8_t { other, real, integer, unsigned_integer, value };

/// Equal on all ranks that take part in the same operation.
struct operation {
    collective what = collective::barrier;
    reduction_kind how = reduction_kind::none;
    element_kind element = element_kind::other;
    bool has_counts = false;  // the form whose parts may differ in size
    std::uint32_t element_bytes = 1;
    std::uint32_t root = 0;
    std::uint32_t counts_hash = 0;  // where all ranks give the same counts; of the type of a serialized value; or a matrix_key
    std::uint64_t count = 0;        // of elements

    friend bool operator==(const operation&, const operation&) noexcept = default;
};

/// Added to `operation::how` by the algorithms that keep the order of ranks. They pair transfers differently, so ranks that
/// disagree about that must report a different operation.
inline constexpr std::uint8_t rank_order_mark = 0x60;

constexpr reduction_kind in_rank_order(reduction_kind how) noexcept {
    return static_cast<reduction_kind>(static_cast<std::uint8_t>(how) | rank_order_mark);
}

/// "all_reduce of 100 real numbers of 4 bytes (sum)"
std::string describe(const operation& o);

template <class T>
constexpr element_kind kind_of_element() noexcept {
    if constexpr (std::is_floating_point_v<T>) {
        return element_kind::real;
    } else if constexpr (std::is_integral_v<T>) {
        return std::is_signed_v<T> ? element_kind::integer : element_kind::unsigned_integer;
    } else {
        return element_kind::other;
    }
}

template <class T, class Reduction = void>
constexpr operation operation_on(collective what, std::uint64_t count, std::uint32_t root = 0) noexcept {
    reduction_kind how = reduction_kind::none;
    if constexpr (!std::is_void_v<Reduction>) {
        if constexpr (requires { Reduction::kind; }) {
            how = Reduction::kind;
        } else {
            how = reduction_kind::other;
        }
    }
    return {what, how, kind_of_element<T>(), false, sizeof(T), root, 0, count};
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/operation.ipp>
#endif
