// A tensor_group over NCCL. Link covey::libtorch and covey::nccl.
#pragma once

#include <covey/libtorch/tensor_group.hpp>
#include <covey/nccl/group.hpp>

#include <cuda_bf16.h>
#include <cuda_fp16.h>

#include <memory>
#include <span>
#include <type_traits>
#include <utility>

namespace covey::libtorch {

namespace detail {

class nccl_tensor_group final : public tensor_group {
public:
    explicit nccl_tensor_group(gpu::group ranks) : m_ranks(std::move(ranks)), m_staging(m_ranks.on()) {}

    task<void> all_reduce(at::Tensor tensor) override {
        check_contiguous(tensor);
        switch (tensor.scalar_type()) {
            case at::kFloat: return run<float>(std::move(tensor), 0);
            case at::kDouble: return run<double>(std::move(tensor), 0);
            case at::kHalf: return run<__half>(std::move(tensor), 0);
            case at::kBFloat16: return run<__nv_bfloat16>(std::move(tensor), 0);
            default: throw_not_reducible(tensor);
        }
    }

    task<void> broadcast(at::Tensor tensor, std::size_t root) override {
        check_contiguous(tensor);
        return run<std::byte>(std::move(tensor), root);
    }

private:
    /// Broadcasts bytes, and reduces every other type.
    template <class T>
    task<void> collective(gpu::view<T> elements, [[maybe_unused]] std::size_t root) const {
        if constexpr (std::is_same_v<T, std::byte>) {
            return m_ranks.broadcast(elements, root);
        } else {
            return m_ranks.all_reduce(elements, sum);
        }
    }

    template <class T>
    task<void> run(at::Tensor tensor, std::size_t root) {
        const std::span<T> elements(static_cast<T*>(tensor.mutable_data_ptr()), tensor.nbytes() / sizeof(T));
        if (elements.empty()) co_return;
        if (!tensor.is_cpu()) {
            if (!tensor.is_cuda() || tensor.get_device() != m_ranks.on().index)
                throw error(errc::bad_argument, "the tensor is on " + tensor.device().str() + ", which is not the GPU of the NCCL group");
            const gpu::view<T> in_place{elements.data(), elements.size(), m_ranks.on()};
            co_await collective(in_place, root);
            co_return;
        }
        const gpu::buffer<T> staged = co_await m_staging.allocate<T>(elements.size());
        co_await m_staging.copy(staged, elements);
        co_await collective(staged.part(0, staged.size()), root);
        co_await m_staging.copy(elements, staged);
    }

    gpu::group m_ranks;
    gpu::stream m_staging;
};

}  // namespace detail

/// Returns a group that works on GPU tensors in place, and copies CPU tensors through the GPU.
inline std::shared_ptr<tensor_group> make_nccl_group(gpu::group ranks) {
    return std::make_shared<detail::nccl_tensor_group>(std::move(ranks));
}

}  // namespace covey::libtorch
