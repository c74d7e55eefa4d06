// model: a network whose parameters are views of one flat tensor.
#pragma once

#include <covey/rl/libtorch/network.hpp>
#include <covey/rl/libtorch/options.hpp>

namespace covey::rl::detail {

void use_threads(std::uint32_t threads);
/// Constructs a supplied network in evaluation mode with that seed, and leaves libtorch's generator as it was.
std::shared_ptr<any_network> make_network(const network_factory& factory, std::int64_t inputs, std::int64_t outputs, std::uint64_t seed);
/// Overwrites the parameters and then the buffers of a supplied network, as `model::policy` lists them.
void load_network(any_network& module, std::span<const float> values);
/// Runs a supplied network and checks the shape of its result.
at::Tensor run_network(any_network& module, const at::Tensor& observations, std::int64_t outputs);

class model {
public:
    /// Tensors with a row for each observation.
    struct outputs {
        at::Tensor head;    ///< logits, means or action values
        at::Tensor values;  ///< undefined without a critic
    };

    model(const spaces& shapes, bool has_critic, const mlp_options& mlp, network_factory factory, std::uint64_t seed);

    outputs forward(const at::Tensor& observations) const;
    /// Returns the critic's values, without a graph.
    std::vector<float> values(std::span<const float> observations) const;
    /// Returns the column of log-probabilities of actions, which are stored as in a rollout.
    at::Tensor log_probabilities(const at::Tensor& head, const at::Tensor& actions) const;
    /// Returns the mean entropy.
    at::Tensor entropy(const at::Tensor& head) const;

    network_policy policy(action_sampler sampler, std::uint32_t threads, policy_adapter adapter) const;
    const at::Tensor& parameters() const noexcept { return m_flat; }
    /// A backward pass adds to this.
    const at::Tensor& gradient() const noexcept { return m_gradient; }
    std::vector<std::int64_t> parameter_shapes() const;
    /// Returns the parameters, followed by the bytes of the buffers.
    std::vector<float> state() const;
    /// Returns whether `set_state` accepts that many values. Without those of the buffers, it leaves them as they are.
    bool fits_state(std::size_t size) const;
    void set_state(std::span<const float> values);

private:
    void add_perceptron(std::span<const std::uint32_t> sizes, double output_gain, random_source& random);
    at::Tensor run_perceptron(std::size_t which, at::Tensor rows) const;
    void flatten();
    std::vector<float> with_buffers(std::span<const float> parameters) const;
    void check_copies(std::uint64_t seed) const;

    spaces m_spaces;
    bool m_has_critic;
    rl::activation m_activation;
    std::vector<std::uint32_t> m_sizes;  // of the policy's layers
    network_factory m_factory;
    std::shared_ptr<any_network> m_supplied;
    std::vector<at::Tensor> m_leaves;  // those that the policy needs first, and the standard deviations last
    std::size_t m_policy_size = 0;     // elements of the former
    at::Tensor m_log_std;
    at::Tensor m_flat;
    at::Tensor m_gradient;
};

}  // namespace covey::rl::detail
