// Conversions between float tensors and spans.
#pragma once

#include <ATen/core/Tensor.h>
#include <ATen/ops/empty.h>

#include <algorithm>
#include <span>
#include <vector>

namespace covey::rl::detail {

/// The tensor must be contiguous.
inline std::span<float> elements(const at::Tensor& tensor) { return {tensor.data_ptr<float>(), static_cast<std::size_t>(tensor.numel())}; }

inline std::vector<float> to_vector(const at::Tensor& tensor) {
    const at::Tensor dense = tensor.contiguous();
    const std::span<const float> values = elements(dense);
    return {values.begin(), values.end()};
}

inline at::Tensor empty_rows(std::size_t rows, std::size_t width) {
    return at::empty({static_cast<std::int64_t>(rows), static_cast<std::int64_t>(width)}, at::kFloat);
}

/// Returns a copy with the shape `[rows, width]`.
inline at::Tensor to_tensor(std::span<const float> values, std::size_t width = 1) {
    at::Tensor rows = empty_rows(values.size() / width, width);
    std::copy(values.begin(), values.end(), rows.data_ptr<float>());
    return rows;
}

inline at::Tensor to_scalar(double value) {
    at::Tensor single = at::empty({}, at::kFloat);
    elements(single)[0] = static_cast<float>(value);
    return single;
}

/// Returns a copy of the listed rows.
inline at::Tensor select_rows(std::span<const float> values, std::size_t width, std::span<const std::size_t> indexes) {
    at::Tensor rows = empty_rows(indexes.size(), width);
    float* next = rows.data_ptr<float>();
    for (const std::size_t index : indexes) next = std::copy_n(&values[index * width], width, next);
    return rows;
}

}  // namespace covey::rl::detail
