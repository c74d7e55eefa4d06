#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/model.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>

#include <ATen/core/grad_mode.h>

namespace covey::rl {

namespace detail {

inline void load_parameters(any_network& module, std::span<const float> values) {
    constexpr const char* mismatch =
        "the network has other parameters than the learner's; its constructor must depend only on its arguments";
    const std::vector<at::Tensor> parameters = module.parameters();
    for (const at::Tensor& each : parameters) {
        const auto size = static_cast<std::size_t>(each.numel());
        require(size <= values.size(), mismatch);
        each.copy_(to_tensor(values.first(size)).view(each.sizes()));
        values = values.subspan(size);
    }
    require(values.empty(), mismatch);
}

}  // namespace detail

void network_policy::act(const action_batch& batch) {
    if (!m_factory) return m_weights.act(batch);
    const std::vector<std::uint32_t>& sizes = m_weights.sizes;
    const auto head_size = static_cast<std::int64_t>(batch.spaces.output_size());
    detail::require(sizes.size() == 2 && sizes[0] == batch.spaces.observation_size &&
                        sizes[1] == head_size + (m_weights.sampler.has_action_values ? 0 : 1),
                    "the policy does not fit the environment; create it with the environment's spaces");
    detail::use_threads(m_threads);
    const at::NoGradGuard no_graph;
    if (m_network == nullptr) {
        std::shared_ptr<detail::any_network> made = detail::make_network(m_factory, sizes[0], sizes[1], 0);
        detail::load_parameters(*made, m_weights.parameters);
        m_network = std::move(made);
    }
    const at::Tensor outputs = detail::run_network(*m_network, detail::to_tensor(batch.observations, sizes[0]), sizes[1]);
    m_weights.sampler.choose(detail::to_vector(outputs.narrow(1, 0, head_size)), batch);
}

std::vector<float> network_policy::best_action(const spaces& shapes, std::span<const float> observation) {
    shapes.validate();
    detail::require(observation.size() == shapes.observation_size, "best_action: the observation does not fit the spaces");
    random_source unused(0);
    float log_probability = 0;
    std::vector<float> action(shapes.action_size());
    act({shapes, observation, {&unused, 1}, true, action, {&log_probability, 1}});
    for (std::size_t i = 0; i < shapes.action_low.size(); ++i)
        action[i] = std::clamp(action[i], shapes.action_low[i], shapes.action_high[i]);
    return action;
}

}  // namespace covey::rl
