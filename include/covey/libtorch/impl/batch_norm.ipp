#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/batch_norm.hpp>
#include <covey/libtorch/detail/layer_link.hpp>

#include <ATen/ops/cat.h>
#include <ATen/ops/var_mean.h>

#include <vector>

namespace covey::libtorch::detail {

COVEY_INLINE layer_link::pass::pass(layer_link& link, std::function<void(const at::Tensor&)> all_reduce, double weight) : m_link(&link) {
    link.m_all_reduce = std::move(all_reduce);
    link.m_weight = weight;
    current() = &link;
}

COVEY_INLINE layer_link::pass::~pass() {
    m_link->m_all_reduce = nullptr;
    m_link->m_weight = -1;
    current() = nullptr;
}

COVEY_INLINE layer_link*& layer_link::current() noexcept {
    thread_local layer_link* link = nullptr;
    return link;
}

COVEY_INLINE at::Tensor layer_link::sum(const at::Tensor& mine, bool has_samples) {
    if (m_ranks == 1) return mine;
    const at::Tensor total = mine.detach().clone();
    m_all_reduce(total);
    const at::Tensor connected = total.add(mine.sub(mine.detach()));  // has the value of the total, and the gradient of this rank's part
    if (!connected.requires_grad()) return connected;
    m_is_in_graphs = true;
    connected.register_hook([self = shared_from_this(), has_samples](const at::Tensor& in) { return self->sum_gradient(in, has_samples); });
    return connected;
}

/// The gradient of this rank is multiplied by its weight later, so the weighted sum is divided by it here.
COVEY_INLINE at::Tensor layer_link::sum_gradient(const at::Tensor& gradient, bool has_samples) const {
    if (m_weight < 0)
        throw error(errc::bad_argument,
                    "sync_batch_norm: its gradient needs all ranks; call data_parallel::backward for every micro-batch");
    if (m_weight == 0 && has_samples) throw error(errc::bad_argument, "sync_batch_norm: a rank with samples needs a weight above 0");
    const at::Tensor total = m_weight != 0 ? gradient.mul(m_weight).contiguous() : gradient.new_zeros(gradient.sizes());
    m_all_reduce(total);
    return m_weight != 0 ? total.div(m_weight) : total;
}

inline void update_running(const batch_norm_state& layer, const at::Tensor& mean, const at::Tensor& unbiased_variance) {
    if (!layer.running_mean.defined()) return;
    layer.batches.add_(1);
    const double rate = layer.momentum ? *layer.momentum : 1 / layer.batches.item<double>();
    layer.running_mean.lerp_(mean.detach().to(layer.running_mean.scalar_type()), rate);
    layer.running_var.lerp_(unbiased_variance.detach().to(layer.running_var.scalar_type()), rate);
}

COVEY_INLINE at::Tensor normalize_over_ranks(const batch_norm_state& layer, const at::Tensor& input) {
    layer_link* const link = layer_link::current();
    if (link == nullptr) throw error(errc::bad_argument, "sync_batch_norm: in training mode, run the model within data_parallel::forward");
    const at::Tensor& any = layer.weight.defined() ? layer.weight : layer.running_mean;
    if (input.dim() < 2 || input.size(1) == 0 || (any.defined() && any.numel() != input.size(1)))
        throw error(errc::bad_argument,
                    c10::str("sync_batch_norm: the shape ", input.sizes(), " is not [samples, the layer's channels, ...]"));
    const std::int64_t channels = input.size(1), count = input.numel() / channels;
    std::vector<std::int64_t> other_axes{0}, per_channel{1, channels};
    for (std::int64_t axis = 2; axis < input.dim(); ++axis) {
        other_axes.push_back(axis);
        per_channel.push_back(1);
    }

    // The moments are combined as doubles, because the variance is their difference.
    const at::Tensor values = input.to(c10::promoteTypes(input.scalar_type(), at::kFloat));
    const auto [own_variance, own_mean] =
        count != 0 ? at::var_mean(values, other_axes, false) : std::tuple(values.sum(other_axes), values.sum(other_axes));
    const at::Tensor first = own_mean.to(at::kDouble), second = own_variance.to(at::kDouble).add(first.square());
    const at::Tensor sums = link->sum(at::cat({first, second, first.new_ones({1})}).mul(count), count != 0);
    const auto total = sums[-1].item<double>();
    if (total < 2) throw error(errc::bad_argument, "sync_batch_norm: the global batch has only one value per channel; set `drop_last`");
    const at::Tensor mean = sums.narrow(0, 0, channels).div(total);
    const at::Tensor variance = sums.narrow(0, channels, channels).div(total).sub(mean.square()).clamp_min(0);
    update_running(layer, mean, variance.mul(total / (total - 1)));

    const auto spread = [&](const at::Tensor& vector) { return vector.to(values.scalar_type()).view(per_channel); };
    at::Tensor scale = variance.add(layer.epsilon).rsqrt();
    if (layer.weight.defined()) scale = scale.mul(layer.weight);
    const at::Tensor scaled = values.sub(spread(mean)).mul(spread(scale));
    return (layer.bias.defined() ? scaled.add(spread(layer.bias)) : scaled).to(input.scalar_type());
}

}  // namespace covey::libtorch::detail
