// A tensor_group over NCCL. Link covey::libtorch and covey::nccl.
#pragma once

#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/tensor_group.hpp>
#include <covey/nccl/group.hpp>

#include <cuda_bf16.h>
#include <cuda_fp16.h>

#include <cstdint>
#include <memory>
#include <span>
#include <type_traits>
#include <utility>

namespace covey::libtorch {

namespace detail {

class nccl_tensor_group final : public tensor_group {
public:
    explicit nccl_tensor_group(gpu::group ranks) : m_ranks(std::move(ranks)), m_staging(m_ranks.on()) {}

    task<void> all_reduce(at::Tensor tensor) override { return reduce(tensor, kind::all_reduce); }
    task<void> reduce_scatter(at::Tensor rows) override { return reduce(rows, kind::reduce_scatter); }
    task<void> broadcast(at::Tensor tensor, std::size_t root) override {
        check_contiguous(tensor);
        return run<std::byte>(tensor, mark_stream(tensor), kind::broadcast, root);
    }
    task<void> all_gather(at::Tensor rows) override {
        check_contiguous(rows);
        return run<std::byte>(rows, mark_stream(rows), kind::all_gather, 0);
    }
    bool follows_stream() const noexcept override { return true; }

private:
    enum class kind : std::uint8_t { all_reduce, reduce_scatter, broadcast, all_gather };

    task<void> reduce(const at::Tensor& tensor, kind what) {
        check_contiguous(tensor);
        switch (tensor.scalar_type()) {
            case at::kFloat: return run<float>(tensor, mark_stream(tensor), what, 0);
            case at::kDouble: return run<double>(tensor, mark_stream(tensor), what, 0);
            case at::kHalf: return run<__half>(tensor, mark_stream(tensor), what, 0);
            case at::kBFloat16: return run<__nv_bfloat16>(tensor, mark_stream(tensor), what, 0);
            default: throw_not_reducible(tensor);
        }
    }

    /// Copies bytes, and reduces every other type. After a failure, `memory` lives until NCCL has stopped.
    template <class T>
    task<void> collective(gpu::view<T> elements, const c10::Storage& memory, kind what, std::size_t root) const {
        const auto add = [&](gpu::batch& operations) {
            operations.after(m_staging);
            operations.keep(std::make_shared<const c10::Storage>(memory));
            if constexpr (std::is_same_v<T, std::byte>) {
                if (what == kind::broadcast) operations.broadcast(elements, root);
                if (what == kind::all_gather) operations.all_gather(elements);
            } else {
                if (what == kind::all_reduce) operations.all_reduce(elements, sum);
                if (what == kind::reduce_scatter) operations.reduce_scatter(elements, sum);
            }
        };
        return m_ranks.batch(add);
    }

    template <class T>
    task<void> run(at::Tensor tensor, std::shared_ptr<const c10::Event> written, kind what, std::size_t root) {
        const std::span<T> elements(static_cast<T*>(tensor.mutable_data_ptr()), tensor.nbytes() / sizeof(T));
        if (elements.empty()) co_return;
        if (!tensor.is_cpu()) {
            if (!tensor.is_cuda() || tensor.get_device() != m_ranks.on().index)
                throw error(errc::bad_argument, "the tensor is on " + tensor.device().str() + ", which is not the GPU of the NCCL group");
            auto* const event = static_cast<cudaEvent_t>(written->eventId());
            m_staging.enqueue([event](cudaStream_t in) { return cudaStreamWaitEvent(in, event, 0); });
            const gpu::view<T> in_place{elements.data(), elements.size(), m_ranks.on()};
            co_await collective(in_place, tensor.storage(), what, root);
            co_return;
        }
        const gpu::buffer<T> staged = co_await m_staging.allocate<T>(elements.size());
        co_await m_staging.copy(staged, elements);
        co_await collective(staged.part(0, staged.size()), tensor.storage(), what, root);
        co_await m_staging.copy(elements, staged);
    }

    gpu::group m_ranks;
    gpu::stream m_staging;
};

}  // namespace detail

/// Returns a group that works on GPU tensors in place, after the work in libtorch's current stream. It copies CPU tensors through the GPU.
inline std::shared_ptr<tensor_group> make_nccl_group(gpu::group ranks) {
    return std::make_shared<detail::nccl_tensor_group>(std::move(ranks));
}

}  // namespace covey::libtorch
