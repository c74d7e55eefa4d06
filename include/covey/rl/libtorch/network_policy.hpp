// network_policy: the policy of a learner.
#pragma once

#include <covey/call/portable_function.hpp>
#include <covey/rl/mlp_policy.hpp>
#include <covey/rl/normalization.hpp>

#include <memory>
#include <optional>

namespace covey::rl {

namespace detail {
class any_network;
struct policy_access;

/// What happens before and after the network.
struct policy_adapter {
    observation_scaler scaler{};
    bool has_action_mask = false;
    bool is_squashed = false;

    bool is_used() const noexcept { return !scaler.mean.empty() || has_action_mask || is_squashed; }
};
}  // namespace detail

/// Names a type of network on every peer; see `network_of`. Empty means the default perceptrons.
using network_factory = std::optional<portable_function<std::shared_ptr<detail::any_network>(std::int64_t, std::int64_t)>>;

/// A serializable copy of the parameters that choose actions. The default network runs in plain C++, and a supplied one in libtorch.
class network_policy {
public:
    /// Creates a policy that fits no environment, to be assigned or deserialized.
    network_policy() = default;
    /// For `learner`. With a factory, `weights` has the parameters and buffers of that network, and only the sizes of its input and output.
    network_policy(mlp_policy weights, network_factory factory, std::uint32_t threads, detail::policy_adapter adapter = {})
        : m_weights(std::move(weights)), m_factory(std::move(factory)), m_threads(threads), m_adapter(std::move(adapter)) {}

    /// Chooses actions. Throws errc::bad_argument if the policy does not fit the spaces.
    void act(const action_batch& batch);
    /// Returns the action with the highest probability or value for one observation, clipped to the bounds of the spaces.
    std::vector<float> best_action(const spaces& shapes, std::span<const float> observation);

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        constexpr std::uint32_t has_adapter = 1U << 31;  // a spare bit, so that policies that were stored without one still load
        std::uint32_t threads = m_threads | (m_adapter.is_used() ? has_adapter : 0);
        archive(m_weights, m_factory, threads);
        if constexpr (Archive::is_loading::value) {
            m_threads = threads & ~has_adapter;
            m_adapter = {};
            m_network = nullptr;
        }
        if ((threads & has_adapter) != 0) archive(m_adapter);
    }

private:
    friend struct detail::policy_access;

    std::vector<float> run_network(std::span<const float> observations, std::size_t width);

    mlp_policy m_weights;
    network_factory m_factory;
    std::uint32_t m_threads = 0;
    detail::policy_adapter m_adapter;
    std::shared_ptr<detail::any_network> m_network;  // made on first use
};

}  // namespace covey::rl
