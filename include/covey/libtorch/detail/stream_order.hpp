// Orders collective operations after libtorch's work on a device, and reads results from there.
#pragma once

#include <covey/libtorch/tensor_group.hpp>

#include <c10/core/Event.h>

#include <memory>
#include <vector>

namespace covey::libtorch::detail {

/// Returns an event behind the work in this thread's current stream on the tensor's device, or null if the tensor is not on a device.
std::shared_ptr<const c10::Event> mark_stream(const at::Tensor& tensor);

/// Returns a group that follows the stream: `ranks` itself, or one that waits for the stream before each operation of `ranks`.
std::shared_ptr<tensor_group> in_stream_order(std::shared_ptr<tensor_group> ranks);

/// Returns the elements of each tensor as a row of doubles on the CPU, with one wait for each device. Undefined tensors stay so.
std::vector<at::Tensor> read_together(std::vector<at::Tensor> tensors);

}  // namespace covey::libtorch::detail
