// sync_batch_norm: batch normalization over the samples of all ranks.
#pragma once

#include <ATen/core/Tensor.h>

#include <concepts>
#include <optional>

namespace covey::libtorch {

/// A `torch::nn::BatchNorm1d`, `BatchNorm2d` or `BatchNorm3d`.
template <class Layer>
concept batch_norm_layer = requires(Layer& layer, const at::Tensor& input) {
    { layer->forward(input) } -> std::convertible_to<at::Tensor>;
    { layer->running_var } -> std::convertible_to<at::Tensor>;
    { layer->options.eps() } -> std::convertible_to<double>;
};

namespace detail {
struct batch_norm_state {
    at::Tensor weight, bias, running_mean, running_var, batches;  // each may be undefined
    std::optional<double> momentum;
    double epsilon = 0;
};
at::Tensor normalize_over_ranks(const batch_norm_state& layer, const at::Tensor& input);
}  // namespace detail

/// Applies the layer as one process would on the global batch. In training mode, all ranks must call it in the same order, also without
/// samples, and within `data_parallel::forward`; it throws errc::bad_argument elsewhere. In evaluation mode it is `layer(input)`.
template <batch_norm_layer Layer>
at::Tensor sync_batch_norm(Layer& layer, const at::Tensor& input) {
    if (!layer->is_training()) return layer->forward(input);
    return detail::normalize_over_ranks({layer->weight, layer->bias, layer->running_mean, layer->running_var, layer->num_batches_tracked,
                                         layer->options.momentum(), layer->options.eps()},
                                        input);
}

}  // namespace covey::libtorch
