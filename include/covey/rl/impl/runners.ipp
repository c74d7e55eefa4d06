#pragma once

#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>
#include <covey/mesh/view.hpp>
#include <covey/rl/detail/check.hpp>
#include <covey/rl/detail/runner_group.hpp>
#include <covey/rl/runners.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <exception>

namespace covey::rl {

namespace detail {

using shared_group = std::shared_ptr<runner_group>;

constexpr std::uint32_t count_max = 1U << 20;

template <class T>
void extend(std::vector<T>& all, const std::vector<T>& more) {
    all.insert(all.end(), more.begin(), more.end());
}

inline void append(rollout& all, const rollout& part) {
    all.version = all.environments.empty() ? part.version : std::min(all.version, part.version);
    all.steps = part.steps;
    extend(all.environments, part.environments);
    extend(all.observations, part.observations);
    extend(all.actions, part.actions);
    extend(all.log_probabilities, part.log_probabilities);
    extend(all.rewards, part.rewards);
    extend(all.endings, part.endings);
    extend(all.final_observations, part.final_observations);
    extend(all.episodes, part.episodes);
}

inline stream<rollout> sample_synchronously(shared_group group, std::uint32_t steps) {
    for (;;) {
        std::vector<task<rollout>> calls;
        calls.reserve(group->size());
        for (std::size_t i = 0; i < group->size(); ++i) calls.push_back(group->sample(i, steps));
        std::vector<rollout> parts = co_await when_all(std::move(calls));
        rollout all = std::move(parts.front());
        for (std::size_t i = 1; i < parts.size(); ++i) append(all, std::exchange(parts[i], {}));
        co_yield std::move(all);
    }
}

/// The outcome of one shard's request.
struct sampled {
    std::size_t shard_index = 0;
    rollout part{};
    std::exception_ptr failure{};
};

inline task<void> sample_into(std::shared_ptr<channel<sampled>> results, shared_group group, std::size_t shard_index, std::uint32_t steps) {
    sampled result{.shard_index = shard_index};
    try {
        result.part = co_await group->sample(shard_index, steps);
    } catch (...) {
        result.failure = std::current_exception();
    }
    results->try_send(std::move(result));  // each shard has at most one result in the channel
}

inline stream<rollout> sample_asynchronously(shared_group group, sample_options options) {
    // Requests outlive a co_yield, and possibly the stream, so they run as background work of the peer.
    const task_context& here = co_await get_context();
    service_host& host = service_host::of(here);
    const auto results = std::make_shared<channel<sampled>>(group->size());
    for (std::size_t i = 0; i < group->size(); ++i) host.spawn(sample_into(results, group, i, options.steps));
    for (;;) {
        rollout all;
        for (std::size_t parts = 0; parts < group->size();) {
            const std::optional<sampled> result = co_await results->receive();
            if (result->failure) std::rethrow_exception(result->failure);
            host.spawn(sample_into(results, group, result->shard_index, options.steps));
            if (group->statistics().version - result->part.version > options.lag_max) {
                group->count_dropped(result->part.size());
                extend(all.episodes, result->part.episodes);
                continue;
            }
            append(all, result->part);
            ++parts;
        }
        co_await schedule();  // sends the new requests before the caller occupies this thread
        co_yield std::move(all);
    }
}

inline std::uint32_t worker_threads(const task_context& here) {
    const std::shared_ptr<const mesh::view> view = service_host::of(here).calls().members();
    std::uint32_t threads = 0;
    for (const member& each : view->members) threads += call_service::is_in_reach(each, {}) ? each.threads() : 0;
    return std::clamp(threads, 1U, 4096U);
}

/// A pool would wait for ever for instances that cannot all run at once.
inline std::uint32_t count_instances(const task_context& here, const runner_options& options) {
    const call_options needs{.gpus = options.gpus,
                             .cores = options.cores,
                             .memory_mib = options.memory_mib,
                             .resources = options.resources,
                             .where = options.where};
    const std::size_t capacity = service_host::of(here).calls().places_for(needs);
    const bool is_limited = capacity != 0;
    if (is_limited && options.instances > capacity) {
        throw error(errc::no_such_resources, "spawn_runners: the peers have resources for at most " + std::to_string(capacity) +
                                                 " of the " + std::to_string(options.instances) + " instances");
    }
    if (options.instances != 0) return options.instances;
    const std::uint32_t wanted = std::min(worker_threads(here), options.environments);
    return is_limited && capacity < wanted ? static_cast<std::uint32_t>(capacity) : wanted;
}

task<runners> start_runners(runner_options options, environment_factory make, packed_policy first) {
    require(options.environments >= 1 && options.environments <= count_max, "spawn_runners: environments must be from 1 to 1,048,576");
    require(options.instances <= options.environments, "spawn_runners: each instance needs an environment; raise environments");
    const task_context& here = co_await get_context();
    const std::uint32_t instances = count_instances(here, options);
    const actor_pool_options pooling{.min_instances = instances,
                                     .gpus = options.gpus,
                                     .cores = options.cores,
                                     .memory_mib = options.memory_mib,
                                     .resources = options.resources,
                                     .where = options.where};
    actor_pool<runner> pool = co_await spawn_pool<runner>(pooling, make, options.seed);
    auto group = std::make_shared<runner_group>(std::move(pool), options, instances, std::move(first));
    co_await group->start();
    co_return runners(std::move(group));
}

/// Runs a task of the group, which may outlive its last handle.
template <class T>
task<T> keeping([[maybe_unused]] shared_group group, task<T> work) {
    co_return co_await std::move(work);
}

}  // namespace detail

stream<rollout> runners::sample(sample_options options) const {
    const std::uint64_t row = std::uint64_t{spaces().observation_size} + spaces().action_size();
    detail::require(options.steps >= 1, "sample: steps must be at least 1");
    detail::require(std::uint64_t{options.steps} * m_group->environments() <= (std::uint64_t{1} << 31) / row,
                    "sample: a rollout would exceed 8 GiB; use fewer steps or environments");
    return options.lag_max == 0 ? detail::sample_synchronously(m_group, options.steps) : detail::sample_asynchronously(m_group, options);
}

task<evaluation> runners::evaluate(evaluation_options options) const {
    detail::require(options.episodes >= 1 && options.episodes <= detail::count_max, "evaluate: episodes must be from 1 to 1,048,576");
    detail::require(options.steps_max >= 1, "evaluate: steps_max must be at least 1");
    return detail::keeping(m_group, m_group->evaluate(options));
}

task<std::vector<position>> runners::positions() const { return detail::keeping(m_group, m_group->positions()); }
task<void> runners::seek(std::vector<position> saved) const { return detail::keeping(m_group, m_group->seek(std::move(saved))); }
task<void> runners::stop() const { return detail::keeping(m_group, m_group->stop()); }
const spaces& runners::spaces() const noexcept { return m_group->spaces(); }
std::vector<peer_id> runners::peers() const { return m_group->peers(); }
runner_statistics runners::statistics() const { return m_group->statistics(); }
std::uint64_t runners::publish_packed(detail::packed_policy latest) const { return m_group->publish(std::move(latest)); }

}  // namespace covey::rl
