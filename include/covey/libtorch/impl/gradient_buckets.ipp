#pragma once

#include <covey/libtorch/detail/gradient_buckets.hpp>

#include <ATen/ops/empty.h>
#include <ATen/ops/mul.h>
#include <ATen/ops/scalar_tensor.h>
#include <c10/core/StreamGuard.h>
#include <c10/core/impl/VirtualGuardImpl.h>

#include <cmath>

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
        each.view = m_flat.narrow(0, offset, parameters[i].numel()).view(parameters[i].sizes()).detach();
        offset += parameters[i].numel();
    }
}

COVEY_INLINE void gradient_bucket::begin(double weight, std::span<earlier_gradient> earlier) {
    for (std::size_t i = 0; i < m_slots.size(); ++i) {
        slot& each = m_slots[i];
        each.earlier = std::move(earlier[i]);
        if (each.earlier.weight == 0) each.earlier.value.reset();
        each.is_filled = false;
        if (!each.earlier.value.defined()) continue;
        // The product is a copy, which matters because the gradient may be a view of the buffer.
        each.earlier.value = each.earlier.value.detach().to_dense().mul(each.earlier.weight);
    }
    m_flags.fill_(1);
    m_weight = weight;
    m_missing = m_slots.size();
    m_full.reset();
}

COVEY_INLINE void gradient_bucket::fill(std::size_t index, const at::Tensor& gradient) {
    slot& each = m_slots[index];
    if (each.is_filled) throw error(errc::bad_argument, "data_parallel: a parameter got two gradients from nested backward passes");
    each.is_filled = true;
    each.is_used = gradient.defined() && m_weight != 0;
    if (each.is_used) {
        // With a number instead of a tensor, mul_out would compute into a temporary and copy it.
        at::mul_out(each.view, gradient.detach().to_dense(), at::scalar_tensor(m_weight, at::kDouble));
    } else {
        each.view.zero_();
    }
    const auto set_flag = [this, index](double value) { m_flags[static_cast<std::int64_t>(index)].fill_(value); };
    if (!each.earlier.value.defined()) {
        if (!each.is_used || each.earlier.is_hooked) set_flag(each.is_used ? -HUGE_VAL : 0);
    } else if (each.earlier.is_hooked) {
        set_flag(HUGE_VAL);
    } else {
        each.view.add_(std::exchange(each.earlier.value, {}));
        each.is_used = true;
    }
    if (--m_missing != 0) return;
    if (!m_wire.is_same(m_flat)) m_wire.copy_(m_flat);
    m_written = mark_stream(m_wire);
    m_full.set();
}

COVEY_INLINE void gradient_bucket::complete() {
    for (std::size_t i = 0; i < m_slots.size(); ++i) {
        if (!m_slots[i].is_filled) fill(i, {});
    }
}

COVEY_INLINE task<void> gradient_bucket::wait_until_full() { co_await m_full.wait(); }

COVEY_INLINE task<void> gradient_bucket::reduce(tensor_group& ranks) const {
    if (m_written == nullptr) return ranks.all_reduce(m_wire);
    // The group follows the current stream, and the usual one may hold the rest of the backward pass by now.
    const c10::Stream side = c10::impl::VirtualGuardImpl(m_wire.device().type()).getStreamFromGlobalPool(m_wire.device(), true);
    m_written->block(side);
    const c10::StreamGuard current(side);
    return ranks.all_reduce(m_wire);
}

COVEY_INLINE at::Tensor gradient_bucket::flags() const { return m_wire.narrow(0, m_wire.numel() - m_flags.numel(), m_flags.numel()); }

COVEY_INLINE std::vector<gradient_bucket::sum> gradient_bucket::finish(const at::Tensor& read_flags) {
    if (!m_wire.is_same(m_flat)) m_flat.copy_(m_wire);
    std::vector<sum> sums(m_slots.size());
    for (std::size_t i = 0; i < m_slots.size(); ++i) {
        slot& each = m_slots[i];
        const double flag = read_flags.const_data_ptr<double>()[i];
        if (flag != 0) sums[i].gradient = each.view.variable_data();  // with a version counter of its own
        sums[i].is_hooked = !std::isfinite(flag);
        if (!sums[i].is_hooked || flag < 0) continue;
        const std::int64_t count = each.view.numel();
        sums[i].withheld = each.view.new_zeros({count + 1});
        if (each.earlier.value.defined()) sums[i].withheld.narrow(0, 0, count).copy_(std::exchange(each.earlier.value, {}).reshape({-1}));
        if (each.is_used) sums[i].withheld[count].fill_(1);
    }
    return sums;
}

}  // namespace covey::libtorch::detail
