#pragma once

#include <covey/core/config.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/sched/blocking.hpp>

#include <ATen/ops/cat.h>
#include <c10/core/impl/VirtualGuardImpl.h>

#include <functional>
#include <unordered_map>
#include <utility>

namespace covey::libtorch::detail {

COVEY_INLINE std::shared_ptr<const c10::Event> mark_stream(const at::Tensor& tensor) {
    if (!tensor.defined() || tensor.is_cpu()) return nullptr;
    const c10::Device device = tensor.device();
    auto mark = std::make_shared<c10::Event>(device.type());
    mark->record(c10::impl::VirtualGuardImpl(device.type()).getStream(device));
    return mark;
}

class waiting_tensor_group final : public tensor_group {
public:
    explicit waiting_tensor_group(std::shared_ptr<tensor_group> ranks) noexcept : m_ranks(std::move(ranks)) {}

    task<void> all_reduce(at::Tensor tensor) override {
        return once_written(tensor, [this, tensor] { return m_ranks->all_reduce(tensor); });
    }
    task<void> broadcast(at::Tensor tensor, std::size_t root) override {
        return once_written(tensor, [this, tensor, root] { return m_ranks->broadcast(tensor, root); });
    }
    task<void> all_gather(at::Tensor rows) override {
        return once_written(rows, [this, rows] { return m_ranks->all_gather(rows); });
    }
    task<void> reduce_scatter(at::Tensor rows) override {
        return once_written(rows, [this, rows] { return m_ranks->reduce_scatter(rows); });
    }
    bool follows_stream() const noexcept override { return true; }

private:
    using operation = std::function<task<void>()>;

    static task<void> once_written(const at::Tensor& tensor, operation start) {
        std::shared_ptr<const c10::Event> written = mark_stream(tensor);
        return written != nullptr ? run_after(std::move(written), std::move(start)) : start();
    }

    static task<void> run_after(std::shared_ptr<const c10::Event> written, operation start) {
        const auto synchronize = [&written] { written->synchronize(); };
        if (!written->query()) co_await blocking(synchronize);
        co_await start();
    }

    std::shared_ptr<tensor_group> m_ranks;
};

COVEY_INLINE std::shared_ptr<tensor_group> in_stream_order(std::shared_ptr<tensor_group> ranks) {
    if (ranks->follows_stream()) return ranks;
    return std::make_shared<waiting_tensor_group>(std::move(ranks));
}

COVEY_INLINE std::vector<at::Tensor> read_together(std::vector<at::Tensor> tensors) {
    std::unordered_map<c10::Device, std::vector<at::Tensor>> on_devices;
    for (at::Tensor& each : tensors) {
        if (!each.defined()) continue;
        each = each.detach().reshape({-1}).to(at::kDouble);
        if (!each.is_cpu()) on_devices[each.device()].push_back(each);
    }
    for (const auto& [device, parts] : on_devices) {
        const at::Tensor all = at::cat(parts).cpu();
        std::int64_t offset = 0;
        for (at::Tensor& each : tensors) {
            if (!each.defined() || each.device() != device) continue;
            each = all.narrow(0, offset, each.numel());
            offset += each.numel();
        }
    }
    return tensors;
}

}  // namespace covey::libtorch::detail
