// Lets one collective operation carry the pieces of several sharded parameters. Row r of a bucket has the pieces of rank r, side by side.
#pragma once

#include <ATen/core/Tensor.h>

#include <cstddef>
#include <span>
#include <vector>

namespace covey::libtorch::detail {

using index_list = std::vector<std::size_t>;

/// Returns the sorted indices of the parameters that are too small to be gathered for each use. Each has less than 1/32 of `bucket_bytes`,
/// and together they have at most `bucket_bytes`. In a model that fits into half a bucket, all are small.
index_list small_parameters(std::span<const at::Tensor> parameters, std::size_t bucket_bytes);

/// Divides the indices of parameters into one bucket for each type and device, in the order of their first members.
std::vector<index_list> divide_by_type(std::span<const at::Tensor> parameters, std::span<const std::size_t> indices);

/// Copies each rank's piece of `whole` into its row, and leaves the padding as it is. The rows may be columns of a bucket.
void copy_to_rows(const at::Tensor& rows, const at::Tensor& whole);

}  // namespace covey::libtorch::detail
