#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/loss_scaler.hpp>

#include <torch/nn/module.h>

#include <algorithm>
#include <cmath>
#include <unordered_set>

namespace covey::libtorch {

COVEY_INLINE at::Tensor loss_scaler::scale(const at::Tensor& loss) const {
    if (!std::isfinite(factor) || factor <= 0) throw error(errc::bad_argument, "loss_scaler: `factor` must be positive and finite");
    return loss.to(c10::promoteTypes(loss.scalar_type(), at::kFloat)).mul(factor);
}

COVEY_INLINE bool loss_scaler::unscale(torch::nn::Module& model) {
    constexpr double factor_min = 0x1p-24, factor_max = 0x1p64;
    std::unordered_set<const void*> seen;  // a tied parameter is listed several times
    std::vector<at::Tensor> are_finite;
    bool is_finite = true;
    for (const at::Tensor& each : model.parameters()) {
        if (!each.defined() || !each.grad().defined() || !seen.insert(each.unsafeGetTensorImpl()).second) continue;
        const at::Tensor gradient = each.grad().div_(factor);
        if (const detail::piece* const mine = detail::piece_of(gradient)) {
            is_finite = is_finite && !mine->has_overflowed;
        } else {
            are_finite.push_back((gradient.is_sparse() ? gradient._values() : gradient).isfinite().all());
        }
    }
    for (const at::Tensor& each : detail::read_together(std::move(are_finite))) is_finite = is_finite && each.item<bool>();
    if (is_finite) {
        if (++good_steps < growth_interval) return true;
        factor = std::min(2 * factor, factor_max);
    } else {
        if (factor <= factor_min)
            throw error(errc::bad_argument,
                        "loss_scaler: the gradients are not finite at any scale; check the loss, the data and the model");
        model.zero_grad();
        factor /= 2;
    }
    good_steps = 0;
    return is_finite;
}

}  // namespace covey::libtorch
