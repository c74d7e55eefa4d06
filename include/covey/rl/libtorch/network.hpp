// Supplying a network to a learner.
#pragma once

#include <covey/rl/libtorch/network_policy.hpp>

#include <ATen/core/Tensor.h>

#include <concepts>
#include <map>
#include <string>

namespace covey::rl {

/// A class such as a `torch::nn::Module`, constructed from the numbers of its inputs and outputs. `forward` maps `[rows, inputs]` to
/// `[rows, outputs]`. Its parameters are float tensors on the CPU. They and its `buffers()`, if it has that method, are all of its
/// state. If it has `train(bool)`, it is in training mode only while gradients are computed.
template <class N>
concept network = std::constructible_from<N, std::int64_t, std::int64_t> && requires(N& module, const at::Tensor& observations) {
    { module.parameters() } -> std::convertible_to<std::vector<at::Tensor>>;
    { module.forward(observations) } -> std::convertible_to<at::Tensor>;
};

namespace detail {

class any_network {
public:
    virtual ~any_network() = default;
    virtual std::vector<at::Tensor> parameters() = 0;
    virtual std::vector<at::Tensor> buffers() = 0;
    virtual std::map<std::string, at::Tensor> named_tensors() = 0;
    virtual void train(bool is_on) = 0;
    virtual at::Tensor forward(const at::Tensor& observations) = 0;
};

template <class N>
class erased_network final : public any_network {
public:
    static std::shared_ptr<any_network> make(std::int64_t inputs, std::int64_t outputs) {
        return std::make_shared<erased_network>(std::make_shared<N>(inputs, outputs));
    }

    explicit erased_network(std::shared_ptr<N> module) noexcept : m_module(std::move(module)) {}
    std::vector<at::Tensor> parameters() override { return m_module->parameters(); }
    std::vector<at::Tensor> buffers() override {
        std::vector<at::Tensor> all;
        if constexpr (requires { m_module->buffers(); }) all = m_module->buffers();
        std::erase_if(all, [](const at::Tensor& each) { return !each.defined(); });
        return all;
    }
    std::map<std::string, at::Tensor> named_tensors() override {
        std::map<std::string, at::Tensor> all;
        if constexpr (requires { m_module->named_parameters(), m_module->named_buffers(); }) {
            for (const auto& each : m_module->named_parameters()) all.emplace(each.key(), each.value());
            for (const auto& each : m_module->named_buffers()) all.emplace(each.key(), each.value());
        } else {
            for (const at::Tensor& each : parameters()) all.emplace(std::to_string(all.size()), each);
            for (const at::Tensor& each : buffers()) all.emplace(std::to_string(all.size()), each);
        }
        return all;
    }
    void train([[maybe_unused]] bool is_on) override {
        if constexpr (requires { m_module->train(is_on); }) m_module->train(is_on);
    }
    at::Tensor forward(const at::Tensor& observations) override { return m_module->forward(observations); }

private:
    std::shared_ptr<N> m_module;  // a torch::nn::Module expects to be shared
};

}  // namespace detail

/// Returns the last argument of a learner's function. The outputs are those of `spaces::output_size`, followed by the value for PPO and
/// IMPALA, or by as many logarithms of deviations for SAC. The generator of libtorch is seeded from the options of the learner while N is
/// constructed.
template <network N>
network_factory network_of() {
    return network_factory::value_type::of<&detail::erased_network<N>::make>();
}

/// Returns a copy of a policy's weights under PyTorch's names, for `libtorch::write_safetensors`. The default network is named as a
/// `torch.nn.Sequential` of linear layers and activations. Continuous actions add "log_std", except for SAC. Normalization adds
/// "observation_mean", "observation_scale" and "observation_limit"; see `observation_scaler`.
std::map<std::string, at::Tensor> state_dict(const network_policy& policy);

}  // namespace covey::rl
