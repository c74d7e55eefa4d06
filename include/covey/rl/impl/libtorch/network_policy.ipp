#pragma once

#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/libtorch/model.hpp>
#include <covey/rl/detail/libtorch/tensors.hpp>

#include <ATen/core/grad_mode.h>

namespace covey::rl {

namespace detail {

struct policy_access {
    static std::shared_ptr<any_network> make_supplied(const network_policy& of) {
        const mlp_policy& weights = of.m_weights;
        std::shared_ptr<any_network> made = make_network(of.m_factory, weights.sizes.at(0), weights.sizes.at(1), 0);
        load_network(*made, weights.parameters);
        return made;
    }

    static std::map<std::string, at::Tensor> state_dict(const network_policy& of) {
        const mlp_policy& weights = of.m_weights;
        require(weights.sizes.size() >= 2, "state_dict: the policy is empty");
        std::map<std::string, at::Tensor> all;
        if (of.m_factory) {
            const auto network = make_supplied(of);
            for (const auto& each : network->named_tensors()) {
                if (each.second.defined()) all.emplace(each.first, each.second.detach());
            }
        }
        std::span<const float> left = weights.parameters;
        for (std::size_t layer = 0; !of.m_factory && layer + 1 < weights.sizes.size(); ++layer) {
            const std::size_t outputs = weights.sizes[layer + 1], count = weights.sizes[layer] * outputs;
            require(count != 0 && count + outputs <= left.size(), "state_dict: the policy's parameters do not match its sizes");
            all.emplace(std::to_string(2 * layer) + ".weight", to_tensor(left.first(count), outputs).t().contiguous());
            all.emplace(std::to_string(2 * layer) + ".bias", to_tensor(left.subspan(count, outputs)).view({-1}));
            left = left.subspan(count + outputs);
        }
        const std::vector<float>& log_std = weights.sampler.log_std;
        require(log_std.empty() || all.emplace("log_std", to_tensor(log_std).view({-1})).second,
                "state_dict: the network has a tensor named log_std; rename it");
        return all;
    }
};

}  // namespace detail

std::map<std::string, at::Tensor> state_dict(const network_policy& policy) { return detail::policy_access::state_dict(policy); }

void network_policy::act(const action_batch& batch) {
    if (!m_factory) return m_weights.act(batch);
    const std::vector<std::uint32_t>& sizes = m_weights.sizes;
    const auto head_size = static_cast<std::int64_t>(batch.spaces.output_size());
    detail::require(sizes.size() == 2 && sizes[0] == batch.spaces.observation_size &&
                        sizes[1] == head_size + (m_weights.sampler.has_action_values ? 0 : 1),
                    "the policy does not fit the environment; create it with the environment's spaces");
    detail::use_threads(m_threads);
    const at::NoGradGuard no_graph;
    if (m_network == nullptr) m_network = detail::policy_access::make_supplied(*this);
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
