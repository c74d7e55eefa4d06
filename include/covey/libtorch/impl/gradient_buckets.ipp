#pragma once

#include <covey/libtorch/detail/gradient_buckets.hpp>
#include <covey/sched/blocking.hpp>

#include <ATen/ops/empty.h>
#include <ATen/ops/mul.h>
#include <ATen/ops/scalar_tensor.h>
#include <c10/core/impl/VirtualGuardImpl.h>

namespace covey::libtorch::detail {

COVEY_INLINE std::vector<std::vector<at::Tensor>> coalesce(std::span<const at::Tensor> tensors, std::size_t bytes_max) {
    std::vector<std::vector<at::Tensor>> runs;
    std::size_t bytes = 0;
    for (const at::Tensor& tensor : tensors) {
        if (runs.empty() || bytes >= bytes_max || tensor.scalar_type() != runs.back()[0].scalar_type() ||
            tensor.device() != runs.back()[0].device()) {
            runs.emplace_back();
            bytes = 0;
        }
        runs.back().push_back(tensor);
        bytes += tensor.nbytes();
    }
    return runs;
}

COVEY_INLINE gradient_bucket::gradient_bucket(const std::vector<at::Tensor>& parameters, std::optional<at::ScalarType> wire_type)
    : m_slots(parameters.size()) {
    const auto count = static_cast<std::int64_t>(parameters.size());
    std::int64_t size = count, offset = 0;
    for (const at::Tensor& parameter : parameters) size += parameter.numel();
    m_flat = at::empty({size}, parameters[0].options());
    m_flags = m_flat.narrow(0, size - count, count);
    m_wire = wire_type ? m_flat.to(*wire_type) : m_flat;
    for (std::size_t i = 0; i < parameters.size(); ++i) {
        slot& each = m_slots[i];
        each.parameter = parameters[i];
        each.view = m_flat.narrow(0, offset, each.parameter.numel()).view(each.parameter.sizes()).detach();
        offset += each.parameter.numel();
        each.hook = each.parameter.register_hook([this, i](const at::Tensor& gradient) {
            if (m_is_active) fill(i, gradient);
        });
    }
}

COVEY_INLINE gradient_bucket::~gradient_bucket() {
    for (const slot& each : m_slots) each.parameter.remove_hook(each.hook);
}

COVEY_INLINE void gradient_bucket::begin(double weight) {
    // Autograd would add to an earlier gradient after the hook, and that may be the buffer that is being reduced.
    for (slot& each : m_slots) {
        each.earlier = std::exchange(each.parameter.mutable_grad(), {});
        each.is_filled = false;
    }
    m_flags.fill_(1);
    m_weight = weight;
    m_missing = m_slots.size();
    m_full.reset();
    m_is_active = true;
}

COVEY_INLINE void gradient_bucket::fill(std::size_t index, const at::Tensor& gradient) {
    slot& each = m_slots[index];
    if (each.is_filled) throw error(errc::bad_argument, "data_parallel: a parameter got two gradients from nested backward passes");
    const auto dense = [](const at::Tensor& tensor) { return tensor.defined() ? tensor.detach().to_dense() : tensor; };
    at::Tensor local = dense(gradient);
    const at::Tensor earlier = dense(std::exchange(each.earlier, {}));
    if (earlier.defined()) local = local.defined() ? local.add(earlier) : earlier;
    each.is_filled = true;
    each.is_used = local.defined() && m_weight != 0;
    if (each.is_used) {
        // With a number instead of a tensor, mul_out would compute into a temporary and copy it.
        at::mul_out(each.view, local, at::scalar_tensor(m_weight, at::kDouble));
    } else {
        each.view.zero_();
        m_flags[static_cast<std::int64_t>(index)].zero_();
    }
    if (--m_missing != 0) return;
    if (!m_wire.is_same(m_flat)) m_wire.copy_(m_flat);
    if (!m_flat.is_cpu()) {
        const c10::Device device = m_flat.device();
        m_written.emplace(device.type()).record(c10::impl::VirtualGuardImpl(device.type()).getStream(device));
    }
    m_full.set();
}

COVEY_INLINE void gradient_bucket::complete() {
    for (std::size_t i = 0; i < m_slots.size(); ++i) {
        if (!m_slots[i].is_filled) fill(i, {});
    }
}

COVEY_INLINE task<at::Tensor> gradient_bucket::wait_until_full() {
    co_await m_full.wait();
    if (m_written) {
        const auto synchronize = [written = &*m_written] { written->synchronize(); };
        co_await blocking(synchronize);
    }
    co_return m_wire;
}

COVEY_INLINE void gradient_bucket::assign() {
    if (!m_wire.is_same(m_flat)) m_flat.copy_(m_wire);
    at::Tensor flags;  // copied to the host only if needed
    for (std::size_t i = 0; i < m_slots.size(); ++i) {
        const slot& each = m_slots[i];
        if (!each.is_used && !flags.defined()) flags = m_flags.to(at::kCPU, at::kBool);
        const bool is_used = each.is_used || flags[static_cast<std::int64_t>(i)].item<bool>();
        each.parameter.mutable_grad() = is_used ? each.view.detach() : at::Tensor();
    }
}

}  // namespace covey::libtorch::detail
