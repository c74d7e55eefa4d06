#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/tensor_group.hpp>

#include <functional>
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
        return on_host(std::move(tensor), [this](const at::Tensor& host) { return sum_over_ranks(host, false); });
    }
    task<void> broadcast(at::Tensor tensor, std::size_t root) override {
        return on_host(std::move(tensor),
                       [this, root](const at::Tensor& host) { return m_ranks->broadcast(elements<std::byte>(host), root); });
    }
    task<void> all_gather(at::Tensor rows) override {
        return on_host(std::move(rows), [this](const at::Tensor& host) { return m_ranks->all_gather(elements<std::byte>(host)); });
    }
    task<void> reduce_scatter(at::Tensor rows) override {
        return on_host(std::move(rows), [this](const at::Tensor& host) { return sum_over_ranks(host, true); });
    }

private:
    template <class T>
    static std::span<T> elements(const at::Tensor& tensor) {
        return {static_cast<T*>(tensor.mutable_data_ptr()), tensor.nbytes() / sizeof(T)};
    }

    static task<void> on_host(at::Tensor tensor, std::function<task<void>(const at::Tensor&)> operation) {
        check_contiguous(tensor);
        const at::Tensor host = tensor.detach().cpu();
        co_await operation(host);
        if (!tensor.is_cpu()) tensor.detach().copy_(host);
    }

    template <class T>
    task<void> sum_as(const at::Tensor& tensor, bool scatters) const {
        return scatters ? m_ranks->reduce_scatter(elements<T>(tensor), sum) : m_ranks->all_reduce(elements<T>(tensor), sum);
    }

    task<void> sum_over_ranks(const at::Tensor& tensor, bool scatters) const {
        switch (tensor.scalar_type()) {
            case at::kFloat: return sum_as<float>(tensor, scatters);
            case at::kDouble: return sum_as<double>(tensor, scatters);
            case at::kHalf: return sum_as<at::Half>(tensor, scatters);
            case at::kBFloat16: return sum_as<at::BFloat16>(tensor, scatters);
            default: throw_not_reducible(tensor);
        }
    }

    const cpu_group* m_ranks;
};

}  // namespace detail

COVEY_INLINE task<void> tensor_group::all_gather(at::Tensor rows) {
    for (std::int64_t rank = 0; rank < rows.size(0); ++rank) {
        const at::Tensor row = rows[rank];
        co_await broadcast(row, static_cast<std::size_t>(rank));
    }
}

COVEY_INLINE std::shared_ptr<tensor_group> make_cpu_group(const cpu_group& ranks) {
    return detail::in_stream_order(std::make_shared<detail::host_tensor_group>(ranks));
}

}  // namespace covey::libtorch
