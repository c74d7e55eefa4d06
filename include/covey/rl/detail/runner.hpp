// The runner actor and its messages.
#pragma once

#include <covey/object/object.hpp>
#include <covey/rl/detail/vector_environment.hpp>
#include <covey/task/context.hpp>
#include <covey/task/task.hpp>

#include <algorithm>
#include <optional>
#include <string>

namespace covey::rl::detail {

struct runner_request {
    std::uint32_t first_environment = 0;
    std::uint32_t environments = 0;
    std::vector<position> positions{};  ///< empty if the runner is known to be there
    object<packed_policy> weights{};
    std::uint32_t steps = 0;          ///< to sample
    std::uint32_t first_episode = 0;  ///< to evaluate
    std::uint32_t episodes = 0;
    evaluation_options evaluating{};
};

struct runner_reply {
    rl::spaces spaces{};
    rollout batch{};
    std::vector<progress> progresses{};
    std::vector<double> returns{};
    bool has_loaded_policy = false;
    std::string fetch_error{};  ///< why the policy did not arrive; unlike an exception of the user's code, this is retried
};

class runner {
public:
    runner(environment_factory make, std::uint64_t seed) : m_make(std::move(make)), m_seed(seed) {}

    task<runner_reply> run(runner_request request) {
        const bool is_new = request.weights && request.weights != m_weights;
        if (is_new) {
            std::optional<object_view<packed_policy>> latest;
            try {
                latest.emplace(co_await request.weights.get());
            } catch (const error& failure) {
                runner_reply refusal{.fetch_error = failure.what()};
                co_return refusal;
            }
            m_policy = (**latest)();
            m_weights = request.weights;
        }
        const stop_token stop = co_await get_stop_token();
        runner_reply reply = execute(request, stop);
        reply.has_loaded_policy = is_new;
        co_return reply;
    }

    void ping() const noexcept {}

private:
    runner_reply execute(const runner_request& request, const stop_token& stop) {
        runner_reply reply;
        if (request.episodes != 0) {
            vector_environment separate(m_make, m_seed, 0, std::min(request.environments, request.episodes));
            reply.returns = separate.evaluate(*m_policy, request.evaluating, request.first_episode, request.episodes, stop);
            return reply;
        }
        if (!request.positions.empty()) {
            m_environments.emplace(m_make, m_seed, request.first_environment, request.environments);
            m_environments->seek(request.positions);
        }
        vector_environment& current = m_environments.value();
        if (request.steps != 0) reply.batch = current.sample(*m_policy, request.steps, stop);
        reply.spaces = current.spaces();
        reply.progresses = current.progresses();
        return reply;
    }

    environment_factory m_make;
    std::uint64_t m_seed;
    std::optional<vector_environment> m_environments;
    object<packed_policy> m_weights;  // keeps the bytes on this peer, for its other runners
    std::unique_ptr<any_policy> m_policy;
};

}  // namespace covey::rl::detail
