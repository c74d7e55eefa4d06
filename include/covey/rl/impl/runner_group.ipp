#pragma once

#include <covey/call/crash.hpp>
#include <covey/call/error_set.hpp>
#include <covey/call/service_host.hpp>
#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/runner_group.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>

namespace covey::rl::detail {

/// Returns where one of `parts` nearly equal parts of `total` begins.
inline std::uint32_t begin_of_part(std::size_t part, std::size_t parts, std::uint32_t total) {
    return static_cast<std::uint32_t>(part * total / parts);
}

runner_group::runner_group(actor_pool<runner> pool, const runner_options& options, std::uint32_t shards, packed_policy first)
    : m_pool(std::move(pool)),
      m_environments(options.environments),
      m_replay_steps_max(options.replay_steps_max),
      m_shards(shards),
      m_latest(std::make_shared<const packed_policy>(std::move(first))) {
    for (std::size_t i = 0; i < shards; ++i) {
        m_shards[i].first = begin_of_part(i, shards, m_environments);
        m_shards[i].positions.resize(begin_of_part(i + 1, shards, m_environments) - m_shards[i].first);
    }
}

task<void> runner_group::start() {
    std::vector<task<runner_reply>> calls;
    calls.reserve(size());
    for (shard& each : m_shards) calls.push_back(locked_call(&each, {}));
    const std::vector<runner_reply> replies = co_await when_all(std::move(calls));
    m_spaces = replies.front().spaces;
    for (const runner_reply& reply : replies) require(reply.spaces == m_spaces, "all environments must have the same spaces");
    for (shard& each : m_shards) each.is_current = true;
}

task<void> runner_group::stop() {
    std::vector<async_mutex::guard> locks;
    locks.reserve(size());
    for (shard& each : m_shards) {
        locks.push_back(co_await each.mutex.lock());
        each.held.reset();
    }
    co_await m_pool.stop();
}

std::vector<peer_id> runner_group::peers() const {
    const std::vector<actor<runner>> instances = m_pool.instances();
    std::vector<peer_id> all;
    all.reserve(instances.size());
    for (const actor<runner>& each : instances) all.push_back(each.where());
    return all;
}

runner_statistics runner_group::statistics() const {
    const std::lock_guard lock(m_mutex);
    return m_statistics;
}

void runner_group::count_dropped(std::size_t steps) {
    const std::lock_guard lock(m_mutex);
    m_statistics.dropped_steps += steps;
}

std::uint64_t runner_group::publish(packed_policy latest) {
    auto shared = std::make_shared<const packed_policy>(std::move(latest));
    const std::lock_guard lock(m_mutex);
    m_latest.swap(shared);
    return ++m_statistics.version;
}

task<runner_group::version> runner_group::latest() {
    const async_mutex::guard storing = co_await m_storing.lock();
    std::shared_ptr<const packed_policy> value;
    version next;
    {
        const std::lock_guard lock(m_mutex);
        value = m_latest;
        next.number = m_statistics.version;
    }
    if (!m_stored.weights || m_stored.number != next.number) {
        next.weights = co_await put(covey::borrowed(*value));
        m_stored = std::move(next);
    }
    co_return m_stored;
}

task<runner_reply> runner_group::attempt(shard* target, runner_request request) {
    if (!target->held) {
        target->held.emplace(co_await m_pool.acquire());
        target->is_current = false;
    }
    request.first_environment = target->first;
    request.environments = static_cast<std::uint32_t>(target->positions.size());
    // A request that fails leaves the environments in an unknown state.
    if (request.episodes == 0 && !std::exchange(target->is_current, false)) request.positions = target->positions;

    // A local runner occupies this thread, so requests to other peers go first.
    const task_context& here = co_await get_context();
    if (target->held->instance().where() == service_host::of(here).calls().self()) co_await schedule();
    try {
        runner_reply reply = co_await target->held->instance().call<&runner::run>(std::as_const(request));
        if (!reply.fetch_error.empty()) throw error(errc::link_lost, "a runner could not fetch the policy: " + reply.fetch_error);
        co_return reply;
    } catch (const stopped&) {
        if (here.stop.stop_requested()) throw;
        throw error(errc::peer_lost, "the peer of a runner is shutting down");
    }
}

task<runner_reply> runner_group::call(shard* target, runner_request request) {
    constexpr int attempts_max = 8;
    constexpr error_set lost(errc::actor_lost, errc::unreachable, errc::unknown_peer, errc::link_lost, errc::peer_lost);
    int crashes = 0;
    for (int number = 1;; ++number) {
        try {
            // While dead peers still count as members, a pool without instances can reject requests at once.
            if (number > 2) co_await schedule_after(std::chrono::milliseconds(250 << (number - 3)));
            // A failed call through the pool makes it replace the instance at once.
            if (number > 1) co_await m_pool.call_with<&runner::ping>({.idempotent = true});
            runner_reply reply = co_await attempt(target, request);
            const std::lock_guard lock(m_mutex);
            m_statistics.policy_loads += reply.has_loaded_policy ? 1 : 0;
            m_statistics.steps += reply.batch.size();
            co_return reply;
        } catch (const error& failure) {
            const bool is_leaving = failure.code() == errc::shut_down && target->held;  // the runner's peer, not the pool
            if (!lost.contains(failure.code()) && !is_leaving) throw;
            target->held.reset();
            const auto* const crash = dynamic_cast<const crash_error*>(&failure);
            if (crash != nullptr && crash->call_role() == crash_error::role::culprit) ++crashes;
            if (number == attempts_max || crashes == 2) throw;
            const std::lock_guard lock(m_mutex);
            ++m_statistics.losses;
        }
    }
}

task<runner_reply> runner_group::locked_call(shard* target, runner_request request) {
    const async_mutex::guard lock = co_await target->mutex.lock();
    co_return co_await call(target, std::move(request));
}

void runner_group::advance(shard& target, const runner_reply& reply) const {
    const std::size_t steps = reply.batch.steps;
    const std::size_t width = m_spaces.action_size();
    for (std::size_t i = 0; i < target.positions.size(); ++i) {
        const progress at = reply.progresses.at(i);
        position& saved = target.positions[i];
        if (at.length > m_replay_steps_max) {
            saved = {.episode = at.episode + 1};
            continue;
        }
        saved.episode = at.episode;
        if (at.length <= steps) saved.actions.clear();
        const auto taken = row_of(reply.batch.actions, i, steps * width).last(std::min<std::size_t>(at.length, steps) * width);
        saved.actions.insert(saved.actions.end(), taken.begin(), taken.end());
    }
    target.is_current = true;
}

task<rollout> runner_group::sample(std::size_t shard_index, std::uint32_t steps) {
    shard& target = m_shards[shard_index];
    const async_mutex::guard lock = co_await target.mutex.lock();
    const version current = co_await latest();
    runner_reply reply = co_await call(&target, {.weights = current.weights, .steps = steps});
    advance(target, reply);
    reply.batch.version = current.number;
    co_return std::move(reply.batch);
}

task<evaluation> runner_group::evaluate(evaluation_options options) {
    const version current = co_await latest();
    std::vector<task<runner_reply>> calls;
    calls.reserve(size());
    for (std::size_t i = 0; i < size(); ++i) {
        const std::uint32_t first = begin_of_part(i, size(), options.episodes);
        const std::uint32_t count = begin_of_part(i + 1, size(), options.episodes) - first;
        if (count == 0) continue;
        calls.push_back(
            locked_call(&m_shards[i], {.weights = current.weights, .first_episode = first, .episodes = count, .evaluating = options}));
    }
    const std::vector<runner_reply> replies = co_await when_all(std::move(calls));
    evaluation result;
    for (const runner_reply& reply : replies) result.returns.insert(result.returns.end(), reply.returns.begin(), reply.returns.end());
    for (const double each : result.returns) result.mean_return += each;
    result.mean_return /= options.episodes;
    co_return result;
}

task<std::vector<position>> runner_group::positions() {
    std::vector<position> all;
    for (shard& each : m_shards) {
        const async_mutex::guard lock = co_await each.mutex.lock();
        all.insert(all.end(), each.positions.begin(), each.positions.end());
    }
    co_return all;
}

task<void> runner_group::seek(std::vector<position> saved) {
    const std::size_t width = m_spaces.action_size();
    require(saved.size() == m_environments, "seek: there must be one position for each environment");
    for (const position& each : saved) {
        require(each.actions.size() % width == 0, "seek: a position has an incomplete action");
        for (std::size_t i = 0; i < each.actions.size() / width; ++i)
            require(m_spaces.accepts(row_of(each.actions, i, width)), "seek: a position has an invalid action");
    }
    for (shard& each : m_shards) {
        const async_mutex::guard lock = co_await each.mutex.lock();
        for (std::size_t i = 0; i < each.positions.size(); ++i) each.positions[i] = std::move(saved[each.first + i]);
        each.is_current = false;
    }
}

}  // namespace covey::rl::detail
