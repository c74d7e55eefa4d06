#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/model.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>

#include <ATen/CPUGeneratorImpl.h>
#include <ATen/Parallel.h>
#include <ATen/core/grad_mode.h>
#include <ATen/ops/linalg_qr.h>
#include <ATen/ops/zeros.h>

#include <cmath>
#include <cstring>
#include <mutex>
#include <numbers>

namespace covey::rl::detail {

void use_threads(std::uint32_t threads) {
    require(threads <= 4096, "optimizer.threads must be at most 4,096");
    // With OpenMP each thread has its own setting, and a coroutine can resume on any worker.
    if (threads != 0 && at::get_num_threads() != static_cast<int>(threads)) at::set_num_threads(static_cast<int>(threads));
}

/// Seeds libtorch's generator for its lifetime. Only one exists at a time.
class seeded_generator {
public:
    explicit seeded_generator(std::uint64_t seed) {
        const std::lock_guard lock(m_generator.mutex());
        m_state = m_generator.get_state();
        m_generator.set_current_seed(seed);
    }
    seeded_generator(const seeded_generator&) = delete;
    seeded_generator& operator=(const seeded_generator&) = delete;
    ~seeded_generator() {
        const std::lock_guard lock(m_generator.mutex());
        m_generator.set_state(m_state);
    }

private:
    static inline std::mutex exclusive;
    std::lock_guard<std::mutex> m_lock{exclusive};
    at::Generator m_generator = at::detail::getDefaultCPUGenerator();
    at::Tensor m_state;
};

std::shared_ptr<any_network> make_network(const network_factory& factory, std::int64_t inputs, std::int64_t outputs, std::uint64_t seed) {
    const seeded_generator seeded(mix64(seed));
    std::shared_ptr<any_network> made = factory.value()(inputs, outputs);
    const std::vector<at::Tensor> parameters = made->parameters();
    require(!parameters.empty(), "the network has no parameters; register its layers");
    for (const at::Tensor& each : parameters)
        require(each.defined() && each.is_cpu() && each.scalar_type() == at::kFloat, "the network's parameters must be floats on the CPU");
    made->train(false);
    return made;
}

constexpr const char* other_network =
    "the network has other parameters or buffers than the learner's; its constructor must depend only on its arguments";

/// Buffers may have any type, so their bytes are stored, each padded to a whole number of floats.
inline std::size_t floats_for(const at::Tensor& buffer) { return (buffer.nbytes() + sizeof(float) - 1) / sizeof(float); }

inline void append_bytes(std::vector<float>& to, const std::vector<at::Tensor>& tensors) {
    for (const at::Tensor& each : tensors) {
        const at::Tensor dense = each.detach().cpu().contiguous();
        const std::size_t offset = to.size();
        to.resize(offset + floats_for(dense));
        if (dense.nbytes() != 0) std::memcpy(&to[offset], dense.const_data_ptr(), dense.nbytes());
    }
}

/// Returns the values that are left.
inline std::span<const float> load_bytes(const std::vector<at::Tensor>& tensors, std::span<const float> values) {
    for (const at::Tensor& each : tensors) {
        require(floats_for(each) <= values.size(), other_network);
        const at::Tensor dense = at::empty(each.sizes(), each.scalar_type());
        if (dense.nbytes() != 0) std::memcpy(dense.mutable_data_ptr(), values.data(), dense.nbytes());
        each.detach().copy_(dense);
        values = values.subspan(floats_for(each));
    }
    return values;
}

void load_network(any_network& module, std::span<const float> values) {
    require(load_bytes(module.buffers(), load_bytes(module.parameters(), values)).empty(), other_network);
}

at::Tensor run_network(any_network& module, const at::Tensor& observations, std::int64_t outputs) {
    at::Tensor result = module.forward(observations);
    require(result.defined() && result.dim() == 2 && result.size(0) == observations.size(0) && result.size(1) == outputs &&
                result.is_cpu() && result.scalar_type() == at::kFloat,
            "the network's forward() must return floats on the CPU, with the shape [rows, outputs]");
    return result;
}

/// Returns a uniformly drawn matrix with orthonormal rows or columns.
inline at::Tensor orthogonal(std::size_t rows, std::size_t columns, random_source& random) {
    at::Tensor normal = empty_rows(std::max(rows, columns), std::min(rows, columns));
    normal.normal_(0, 1, at::detail::createCPUGenerator(random.next()));
    const auto [q, r] = at::linalg_qr(normal);
    const at::Tensor tall = q.mul(r.diagonal().sign());
    return rows < columns ? tall.t() : tall;
}

model::model(const spaces& shapes, bool has_critic, const mlp_options& mlp, network_factory factory, std::uint64_t seed)
    : m_spaces(shapes), m_has_critic(has_critic), m_activation(mlp.activation), m_factory(std::move(factory)) {
    shapes.validate();
    require(mlp.hidden_layers <= 64, "mlp.hidden_layers must be at most 64");
    require(mlp.hidden_size >= 1 && mlp.hidden_size <= 8192, "mlp.hidden_size must be from 1 to 8,192");
    const auto head_size = static_cast<std::uint32_t>(shapes.output_size());
    random_source random(seed);
    if (m_factory) {
        m_sizes = {shapes.observation_size, head_size + (has_critic ? 1 : 0)};
        m_supplied = make_network(m_factory, m_sizes[0], m_sizes[1], seed);
        m_leaves = m_supplied->parameters();
        check_copies(seed);
    } else {
        m_sizes.assign(mlp.hidden_layers + 2, mlp.hidden_size);
        m_sizes.front() = shapes.observation_size;
        m_sizes.back() = head_size;
        add_perceptron(m_sizes, has_critic ? 0.01 : 1, random);
    }
    for (const at::Tensor& leaf : m_leaves) m_policy_size += static_cast<std::size_t>(leaf.numel());
    if (has_critic && !m_factory) {
        std::vector<std::uint32_t> sizes = m_sizes;
        sizes.at(mlp.hidden_layers + 1) = 1;
        add_perceptron(sizes, 1, random);
    }
    if (!shapes.is_discrete()) m_log_std = m_leaves.emplace_back(at::zeros({head_size}, at::kFloat).requires_grad_());
    flatten();
}

/// Runners construct the network with seed 0, and then get only its parameters and buffers.
void model::check_copies(std::uint64_t seed) const {
    const at::NoGradGuard no_graph;
    std::vector<float> values;
    append_bytes(values, m_leaves);
    append_bytes(values, m_supplied->buffers());
    const auto outputs_of_copy = [&](std::uint64_t constructed_with) {
        const std::shared_ptr<any_network> copy = make_network(m_factory, m_sizes[0], m_sizes[1], constructed_with);
        load_network(*copy, values);
        const seeded_generator seeded(1);
        return copy->forward(empty_rows(2, m_sizes[0]).uniform_());
    };
    const at::Tensor own = outputs_of_copy(seed), other = outputs_of_copy(0);
    require(!own.defined() || (own.sizes() == other.sizes() && own.allclose(other, 1e-4, 1e-6, true)),
            "the network has random state that the runners would not get; register it as a parameter or a buffer");
}

void model::add_perceptron(std::span<const std::uint32_t> sizes, double output_gain, random_source& random) {
    for (std::size_t layer = 1; layer < sizes.size(); ++layer) {
        const double gain = layer + 1 == sizes.size() ? output_gain : std::numbers::sqrt2;
        m_leaves.push_back(orthogonal(sizes[layer - 1], sizes[layer], random).mul(gain).requires_grad_());
        m_leaves.push_back(at::zeros({sizes[layer]}, at::kFloat).requires_grad_());
    }
}

void model::flatten() {
    const at::NoGradGuard no_graph;
    std::int64_t size = 0;
    for (const at::Tensor& leaf : m_leaves) size += leaf.numel();
    m_flat = at::zeros({size}, at::kFloat);
    m_gradient = at::zeros({size}, at::kFloat);
    std::int64_t offset = 0;
    for (const at::Tensor& leaf : m_leaves) {
        const auto part_of = [&](const at::Tensor& flat) { return flat.narrow(0, offset, leaf.numel()).view(leaf.sizes()).detach(); };
        leaf.set_data(part_of(m_flat).copy_(leaf));
        leaf.mutable_grad() = part_of(m_gradient);
        offset += leaf.numel();
    }
}

at::Tensor model::run_perceptron(std::size_t which, at::Tensor rows) const {
    const std::size_t layers = m_sizes.size() - 1;
    for (std::size_t layer = 0; layer < layers; ++layer) {
        const std::size_t weights = 2 * (which * layers + layer);
        rows = m_leaves[weights + 1].addmm(rows, m_leaves[weights]);
        if (layer + 1 < layers) rows = m_activation == activation::relu ? rows.relu_() : rows.tanh_();
    }
    return rows;
}

model::outputs model::forward(const at::Tensor& observations) const {
    if (!m_supplied) return {run_perceptron(0, observations), m_has_critic ? run_perceptron(1, observations) : at::Tensor()};
    m_supplied->train(at::GradMode::is_enabled());
    const at::Tensor all = run_network(*m_supplied, observations, m_sizes[1]);
    if (!m_has_critic) return {all, {}};
    const std::int64_t last = all.size(1) - 1;
    return {all.narrow(1, 0, last), all.narrow(1, last, 1)};
}

std::vector<float> model::values(std::span<const float> observations) const {
    constexpr std::size_t rows_max = 1024;  // bounds the memory of activations
    const at::NoGradGuard no_graph;
    std::vector<float> all;
    while (!observations.empty()) {
        const std::size_t count = std::min(observations.size(), rows_max * m_spaces.observation_size);
        const at::Tensor rows = to_tensor(observations.first(count), m_spaces.observation_size);
        const std::vector<float> some = to_vector(m_supplied ? forward(rows).values : run_perceptron(1, rows));
        all.insert(all.end(), some.begin(), some.end());
        observations = observations.subspan(count);
    }
    return all;
}

at::Tensor model::log_probabilities(const at::Tensor& head, const at::Tensor& actions) const {
    if (m_spaces.is_discrete()) return head.log_softmax(1).gather(1, actions.to(at::kLong));
    const at::Tensor noise = actions.sub(head).div(m_log_std.exp());
    return m_log_std.add(0.5 * std::log(2 * std::numbers::pi)).neg().addcmul(noise, noise, -0.5).sum(1, true);
}

at::Tensor model::entropy(const at::Tensor& head) const {
    if (!m_spaces.is_discrete()) return m_log_std.add(0.5 * std::log(2 * std::numbers::pi * std::numbers::e)).sum();
    const at::Tensor logarithms = head.log_softmax(1);
    return logarithms.exp().mul(logarithms).sum().div(-head.size(0));
}

network_policy model::policy(action_sampler sampler, std::uint32_t threads, policy_adapter adapter) const {
    if (m_log_std.defined()) sampler.log_std = to_vector(m_log_std);
    const std::span<const float> needed = elements(m_flat).first(m_policy_size);
    return {{m_sizes, m_activation, with_buffers(needed), std::move(sampler)}, m_factory, threads, std::move(adapter)};
}

std::vector<float> model::with_buffers(std::span<const float> parameters) const {
    std::vector<float> all(parameters.begin(), parameters.end());
    if (m_supplied) append_bytes(all, m_supplied->buffers());
    return all;
}

std::vector<float> model::state() const { return with_buffers(elements(m_flat)); }

bool model::fits_state(std::size_t size) const {
    return size == elements(m_flat).size() || size == elements(m_flat).size() + with_buffers({}).size();
}

void model::set_state(std::span<const float> values) {
    const std::span<float> parameters = elements(m_flat);
    std::copy_n(values.begin(), parameters.size(), parameters.begin());
    if (values.size() > parameters.size()) load_bytes(m_supplied->buffers(), values.subspan(parameters.size()));
}

std::vector<std::int64_t> model::parameter_shapes() const {
    std::vector<std::int64_t> all;
    for (const at::Tensor& leaf : m_leaves) {
        all.push_back(leaf.dim());
        all.insert(all.end(), leaf.sizes().begin(), leaf.sizes().end());
    }
    return all;
}

}  // namespace covey::rl::detail
