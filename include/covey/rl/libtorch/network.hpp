// Supplying a network to a learner.
#pragma once

#include <covey/rl/libtorch/network_policy.hpp>

#include <ATen/core/Tensor.h>

#include <concepts>

namespace covey::rl {

/// A class such as a `torch::nn::Module`, constructed from the numbers of its inputs and outputs. `forward` maps `[rows, inputs]` to
/// `[rows, outputs]`. Its parameters are float tensors on the CPU, and are all of its state.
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
    at::Tensor forward(const at::Tensor& observations) override { return m_module->forward(observations); }

private:
    std::shared_ptr<N> m_module;  // a torch::nn::Module expects to be shared
};

}  // namespace detail

/// Returns the last argument of `ppo`, `impala` or `dqn`. The outputs are those of `spaces::output_size`, followed by the value for PPO and
/// IMPALA. The generator of libtorch is seeded from the options of the learner while N is constructed.
template <network N>
network_factory network_of() {
    return network_factory::value_type::of<&detail::erased_network<N>::make>();
}

}  // namespace covey::rl
