#pragma once

#include <covey/rl/detail/runner.hpp>
#include <covey/task/context.hpp>

#include <algorithm>

namespace covey::rl::detail {

task<runner_reply> runner::run(runner_request request) {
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

runner_reply runner::execute(const runner_request& request, const stop_token& stop) {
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

}  // namespace covey::rl::detail
