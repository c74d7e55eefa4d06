#pragma once

#include <covey/core/config.hpp>
#include <covey/libtorch/detail/piece.hpp>

#include <c10/util/accumulate.h>

#include <algorithm>

namespace covey::libtorch::detail {

COVEY_INLINE std::int64_t piece_size(at::IntArrayRef shape, std::size_t ranks) {
    return (std::max<std::int64_t>(c10::multiply_integers(shape), 1) - 1) / static_cast<std::int64_t>(ranks) + 1;
}

COVEY_INLINE at::Tensor cut_piece(const at::Tensor& whole, const piece& like) {
    at::Tensor memory = whole.detach().new_zeros({piece_size(like.shape, like.ranks)});
    copy_overlap(memory, like.begin(), whole.detach(), 0);
    return memory;
}

COVEY_INLINE void copy_overlap(const at::Tensor& to, std::int64_t to_begin, const at::Tensor& from, std::int64_t from_begin) {
    const std::int64_t begin = std::max(to_begin, from_begin);
    const std::int64_t count = std::min(to_begin + to.numel(), from_begin + from.numel()) - begin;
    if (count > 0) to.view({-1}).narrow(0, begin - to_begin, count).copy_(from.reshape({-1}).narrow(0, begin - from_begin, count));
}

}  // namespace covey::libtorch::detail
