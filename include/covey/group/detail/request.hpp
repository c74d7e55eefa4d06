// One rank's arguments of an operation, without their types.
#pragma once

#include <covey/group/detail/combination.hpp>
#include <covey/group/detail/operation.hpp>

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

namespace covey::detail {

/// Of `count` elements those that rank i of n is concerned with. Parts differ by one element at most.
struct share {
    std::size_t first = 0;
    std::size_t count = 0;
};
constexpr share share_of(std::size_t count, std::size_t i, std::size_t n) noexcept {
    const std::size_t first = count * i / n;
    return {first, count * (i + 1) / n - first};
}

/// The memory must stay valid until the operation has ended.
struct group_request {
    operation of;
    std::span<std::byte> data{};          ///< the result; for operations in place, also the input
    std::span<const std::byte> source{};  ///< the input of the others
    std::vector<std::size_t> counts{};    ///< elements of `data` by rank, if `of.has_counts`
    std::vector<std::size_t> source_counts{};
    combination how{};
    bool only_compares = false;           ///< a barrier that checks `of`, for an operation whose data goes another way
    const char* refusal = nullptr;        ///< why a collective fails with errc::bad_argument
    std::vector<std::byte> own_source{};  ///< see keep_source
};

/// Copies the source, which is a temporary that may end before the operation does.
inline void keep_source(group_request& request) {
    if (request.refusal != nullptr) return;
    request.own_source.assign(request.source.begin(), request.source.end());
    request.source = request.own_source;
}

}  // namespace covey::detail
