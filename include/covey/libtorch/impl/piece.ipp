#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/detail/piece.hpp>

#include <ATen/ops/from_blob.h>
#include <c10/util/accumulate.h>

#include <algorithm>
#include <memory>

namespace covey::libtorch::detail {

inline void delete_piece(void* context) { delete static_cast<piece*>(context); }

COVEY_INLINE std::int64_t piece_size(at::IntArrayRef shape, std::size_t ranks) {
    return (std::max<std::int64_t>(c10::multiply_integers(shape), 1) - 1) / static_cast<std::int64_t>(ranks) + 1;
}

COVEY_INLINE const piece* piece_of(const at::Tensor& tensor) {
    if (!tensor.defined() || !tensor.has_storage()) return nullptr;
    return tensor.storage().unsafeGetStorageImpl()->_mutable_data_ptr_no_checks().cast_context<piece>(&delete_piece);
}

COVEY_INLINE void keep_piece(const at::Tensor& parameter, std::size_t rank, std::size_t ranks) {
    if (const piece* const known = piece_of(parameter)) {
        if (known->rank == rank && known->ranks == ranks) return;
        throw error(errc::bad_argument, "shard: the model was sharded for another team; construct it within the training function");
    }
    if (!parameter.is_leaf() || parameter.layout() != at::kStrided)
        throw error(errc::bad_argument, "shard: a parameter is sparse, or the result of an operation; register a dense, detached tensor");
    const at::Tensor memory = parameter.detach().new_zeros({piece_size(parameter.sizes(), ranks)});
    auto kept = std::make_unique<piece>(piece{memory, parameter.sizes().vec(), rank, ranks});
    copy_overlap(memory, kept->begin(), parameter.detach(), 0);
    parameter.mutable_grad().reset();
    parameter.set_data(at::for_blob(memory.mutable_data_ptr(), memory.sizes())
                           .context(kept.release(), &delete_piece)
                           .options(memory.options())
                           .target_device(memory.device())
                           .make_tensor());
}

COVEY_INLINE void copy_overlap(const at::Tensor& to, std::int64_t to_begin, const at::Tensor& from, std::int64_t from_begin) {
    const std::int64_t begin = std::max(to_begin, from_begin);
    const std::int64_t count = std::min(to_begin + to.numel(), from_begin + from.numel()) - begin;
    if (count > 0) to.view({-1}).narrow(0, begin - to_begin, count).copy_(from.reshape({-1}).narrow(0, begin - from_begin, count));
}

}  // namespace covey::libtorch::detail
