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
        const auto add = [&all](const std::string& name, std::span<const float> values) {
            if (values.empty() || all.emplace(name, to_tensor(values).view({-1})).second) return;
            throw error(errc::bad_argument, "state_dict: the network has a tensor named " + name + "; rename it");
        };
        const observation_scaler& scaler = of.m_adapter.scaler;
        add("log_std", weights.sampler.log_std);
        add("observation_mean", scaler.mean);
        add("observation_scale", scaler.scale);
        add("observation_limit", {&scaler.limit, scaler.mean.empty() ? 0U : 1U});
        return all;
    }
};

}  // namespace detail

std::map<std::string, at::Tensor> state_dict(const network_policy& policy) { return detail::policy_access::state_dict(policy); }

void network_policy::act(const action_batch& batch) {
    detail::require(!m_weights.sizes.empty() && m_weights.sizes[0] == batch.spaces.observation_size,
                    "the policy does not fit the environment's observations; create it with the environment's spaces");
    const std::vector<float> inputs = m_adapter.scaler(batch.observations);
    const std::size_t width = batch.spaces.output_size() * (m_adapter.is_squashed ? 2 : 1);
    const std::vector<float> outputs = m_factory ? run_network(inputs, width) : m_weights.forward(inputs);
    if (m_adapter.is_squashed) return m_weights.sampler.choose_squashed(outputs, batch);
    if (m_adapter.has_action_mask) return m_weights.sampler.choose_allowed(outputs, batch);
    m_weights.sampler.choose(outputs, batch);
}

std::vector<float> network_policy::run_network(std::span<const float> observations, std::size_t width) {
    const std::vector<std::uint32_t>& sizes = m_weights.sizes;
    const bool has_value = !m_weights.sampler.has_action_values && !m_adapter.is_squashed;
    detail::require(sizes.size() == 2 && sizes[1] == width + (has_value ? 1 : 0),
                    "the policy does not fit the environment; create it with the environment's spaces");
    detail::use_threads(m_threads);
    const at::NoGradGuard no_graph;
    if (m_network == nullptr) m_network = detail::policy_access::make_supplied(*this);
    const at::Tensor outputs = detail::run_network(*m_network, detail::to_tensor(observations, sizes[0]), sizes[1]);
    return detail::to_vector(outputs.narrow(1, 0, static_cast<std::int64_t>(width)));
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
