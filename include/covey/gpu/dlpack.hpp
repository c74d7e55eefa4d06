// DLPack tensors in a GPU's memory, without a copy. Needs dlpack/dlpack.h.
#pragma once

#include <covey/gpu/stream.hpp>
#include <covey/object/detail/dlpack_tensors.hpp>

#include <cstdint>
#include <utility>
#include <vector>

namespace covey::gpu {

/// Turns a tensor into a buffer of this stream. Its producer must have finished, or have been given `in.handle()` to order its work.
/// Takes the tensor, also when it throws errc::bad_argument: for another element type or device, or unless it is dense and row-major.
template <covey::detail::dlpack_element T>
buffer<T> from_dlpack(const stream& in, DLManagedTensor* tensor) {
    const std::shared_ptr<DLManagedTensor> owner = covey::detail::own_tensor(tensor);
    const DLDevice where = tensor->dl_tensor.device;
    if (where.device_type != kDLCUDA) throw error(errc::bad_argument, "the DLPack tensor is not in a GPU's memory: use dlpack_buffer");
    const auto elements = covey::detail::elements_of_tensor<T>(tensor->dl_tensor);
    return in.adopt(view<T>{elements.data(), elements.size(), device{where.device_id}}, owner);
}

/// Waits for the work on a buffer, and turns it into a row-major tensor, whose deleter frees it. No shape means one dimension. Throws
/// errc::bad_argument unless the shape has exactly as many elements.
template <covey::detail::dlpack_element T>
task<DLManagedTensor*> to_dlpack(buffer<T> elements, std::vector<std::int64_t> shape = {}) {
    if (elements.home() == nullptr) throw error(errc::bad_argument, "to_dlpack: the buffer was never allocated, or was moved from");
    const DLDevice where{kDLCUDA, elements.home()->on().index};
    co_await enqueued(elements.home()->shared_from_this());
    co_return covey::detail::make_tensor<T>(std::move(elements), std::move(shape), where);
}

}  // namespace covey::gpu
