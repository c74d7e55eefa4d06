#pragma once

#include <covey/core/config.hpp>
#include <covey/libtorch/detail/piece_buckets.hpp>

#include <algorithm>
#include <numeric>

namespace covey::libtorch::detail {

COVEY_INLINE index_list small_parameters(std::span<const at::Tensor> parameters, std::size_t bucket_bytes) {
    index_list indices(parameters.size());
    std::iota(indices.begin(), indices.end(), std::size_t{0});
    std::size_t model_bytes = 0;
    for (const at::Tensor& each : parameters) model_bytes += each.nbytes();
    if (model_bytes <= bucket_bytes / 2) return indices;
    std::ranges::stable_sort(indices, {}, [parameters](std::size_t i) { return parameters[i].nbytes(); });
    std::size_t count = 0, total = 0;
    for (; count < indices.size(); ++count) {
        const std::size_t bytes = parameters[indices[count]].nbytes();
        total += bytes;
        if (bytes >= bucket_bytes / 32 || total > bucket_bytes) break;
    }
    indices.resize(count);
    std::ranges::sort(indices);
    return indices;
}

COVEY_INLINE std::vector<index_list> divide_by_type(std::span<const at::Tensor> parameters, std::span<const std::size_t> indices) {
    std::vector<index_list> buckets;
    for (const std::size_t i : indices) {
        const auto found = std::find_if(buckets.begin(), buckets.end(), [&](const index_list& bucket) {
            const at::Tensor& first = parameters[bucket.front()];
            return first.scalar_type() == parameters[i].scalar_type() && first.device() == parameters[i].device();
        });
        (found != buckets.end() ? *found : buckets.emplace_back()).push_back(i);
    }
    return buckets;
}

COVEY_INLINE void copy_to_rows(const at::Tensor& rows, const at::Tensor& whole) {
    const at::Tensor flat = whole.detach().reshape({-1});
    const std::int64_t width = rows.size(1), full = flat.numel() / width, rest = flat.numel() % width;
    rows.narrow(0, 0, full).copy_(flat.narrow(0, 0, full * width).view({full, width}));
    if (rest != 0) rows[full].narrow(0, 0, rest).copy_(flat.narrow(0, full * width, rest));
}

}  // namespace covey::libtorch::detail
