// DLPack tensors in host memory, without a copy. Needs dlpack/dlpack.h. Optional: covey.hpp does not include it.
#pragma once

#include <covey/object/buffer.hpp>
#include <covey/object/detail/dlpack_tensors.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <vector>

namespace covey {

/// Owns a DLPack tensor in host memory, and is a contiguous range of its elements, as collectives and copies to a GPU take.
template <detail::dlpack_element T>
class dlpack_buffer {
public:
    /// Takes the tensor, also when it throws errc::bad_argument: for another element type or device, or unless it is dense and row-major.
    explicit dlpack_buffer(DLManagedTensor* tensor) : m_tensor(detail::own_tensor(tensor)) {
        const DLDeviceType where = tensor->dl_tensor.device.device_type;
        if (where != kDLCPU && where != kDLCUDAHost)
            throw error(errc::bad_argument, "the DLPack tensor is not in host memory: use gpu::from_dlpack");
        m_elements = detail::elements_of_tensor<T>(tensor->dl_tensor);
    }

    /// Its extents.
    std::span<const std::int64_t> shape() const noexcept { return detail::shape_of_tensor(m_tensor->dl_tensor); }
    /// Its elements. @{
    T* data() const noexcept { return m_elements.data(); }
    std::size_t size() const noexcept { return m_elements.size(); }
    T* begin() const noexcept { return data(); }
    T* end() const noexcept { return data() + size(); }
    /// @}

private:
    std::shared_ptr<DLManagedTensor> m_tensor;
    std::span<T> m_elements;
};

/// Turns a buffer into a row-major tensor, whose deleter frees it. No shape means one dimension. Throws errc::bad_argument, and leaves the
/// buffer, unless the shape has exactly as many elements.
template <detail::dlpack_element T>
DLManagedTensor* to_dlpack(buffer<T>&& elements, std::vector<std::int64_t> shape = {}) {
    return detail::make_tensor<T>(std::move(elements), std::move(shape), {kDLCPU, 0});
}

}  // namespace covey
