// What a model needs when its parameters are sharded.
#pragma once

#include <covey/core/function.hpp>

#include <ATen/core/Tensor.h>

#include <concepts>
#include <type_traits>
#include <utility>
#include <vector>

namespace torch::nn {
class Module;  // NOLINT(readability-identifier-naming)
}
namespace covey::train {
class session;
}

namespace covey::libtorch {

namespace detail {
using tensor_list = std::vector<at::Tensor>;
tensor_list parameters_of(const torch::nn::Module& layer);
tensor_list run_gathered(const tensor_list& parameters, unique_function<tensor_list()> compute);
}  // namespace detail

/// Takes no arguments, and returns a tensor or a `std::vector` of them.
template <class F>
concept layer_function = std::same_as<std::invoke_result_t<F&>, at::Tensor> || std::same_as<std::invoke_result_t<F&>, detail::tensor_list>;

/// Returns the result of `compute`, during which these parameters are whole. Everything that is computed from them must be in that result.
/// If they are sharded, all ranks must make the same calls in the same order, within `data_parallel::forward` and not within each other.
/// Otherwise it only calls the function. Throws errc::bad_argument.
template <layer_function F>
std::invoke_result_t<F&> with_parameters(const std::vector<at::Tensor>& parameters, F compute) {
    if constexpr (std::same_as<std::invoke_result_t<F&>, at::Tensor>) {
        return detail::run_gathered(parameters, [&compute] { return detail::tensor_list{compute()}; }).front();
    } else {
        return detail::run_gathered(parameters, [&compute] { return compute(); });
    }
}
/// The same for the parameters of a module and its submodules.
template <std::derived_from<torch::nn::Module> Layer, layer_function F>
std::invoke_result_t<F&> with_parameters(const Layer& layer, F compute) {
    return with_parameters(detail::parameters_of(layer), std::move(compute));
}

/// Keeps only this rank's piece of each parameter, without communication. Call it on each layer as it is constructed, if the whole model
/// does not fit on a rank. The layer must already be on its device.
void shard(torch::nn::Module& layer, const train::session& run);

}  // namespace covey::libtorch
