#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/libtorch/tensor_group.hpp>

#include <span>

namespace covey::libtorch {

namespace detail {

COVEY_INLINE void check_contiguous(const at::Tensor& tensor) {
    if (!tensor.defined() || tensor.layout() != at::kStrided || !tensor.is_contiguous())
        throw error(errc::bad_argument, "a collective operation needs a dense, contiguous tensor");
}

COVEY_INLINE void throw_not_reducible(const at::Tensor& tensor) {
    throw error(errc::bad_argument, std::string("all_reduce does not support tensors of type ") + c10::toString(tensor.scalar_type()));
}

class host_tensor_group final : public tensor_group {
public:
    explicit host_tensor_group(const cpu_group& ranks) noexcept : m_ranks(&ranks) {}

    task<void> all_reduce(at::Tensor tensor) override {
        check_contiguous(tensor);
        const at::Tensor host = tensor.detach().cpu();
        co_await sum_over_ranks(host);
        if (!tensor.is_cpu()) tensor.detach().copy_(host);
    }

    task<void> broadcast(at::Tensor tensor, std::size_t root) override {
        check_contiguous(tensor);
        const at::Tensor host = tensor.detach().cpu();
        co_await m_ranks->broadcast(elements<std::byte>(host), root);
        if (!tensor.is_cpu()) tensor.detach().copy_(host);
    }

private:
    template <class T>
    static std::span<T> elements(const at::Tensor& tensor) {
        return {static_cast<T*>(tensor.mutable_data_ptr()), tensor.nbytes() / sizeof(T)};
    }

    task<void> sum_over_ranks(const at::Tensor& tensor) const {
        switch (tensor.scalar_type()) {
            case at::kFloat: return m_ranks->all_reduce(elements<float>(tensor), sum);
            case at::kDouble: return m_ranks->all_reduce(elements<double>(tensor), sum);
            case at::kHalf: return m_ranks->all_reduce(elements<at::Half>(tensor), sum);
            case at::kBFloat16: return m_ranks->all_reduce(elements<at::BFloat16>(tensor), sum);
            default: throw_not_reducible(tensor);
        }
    }

    const cpu_group* m_ranks;
};

}  // namespace detail

COVEY_INLINE std::shared_ptr<tensor_group> make_cpu_group(const cpu_group& ranks) {
    return std::make_shared<detail::host_tensor_group>(ranks);
}

}  // namespace covey::libtorch
