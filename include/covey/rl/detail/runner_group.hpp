// The caller's side of a pool of runners.
#pragma once

#include <covey/actor/pool.hpp>
#include <covey/rl/detail/runner.hpp>
#include <covey/task/async_mutex.hpp>

#include <deque>
#include <mutex>

namespace covey::rl::detail {

/// Divides the environments into shards, each of which reserves one instance of the pool. Thread-safe.
class runner_group {
public:
    runner_group(actor_pool<runner> pool, const runner_options& options, std::uint32_t shards, packed_policy first);

    /// Creates the environments.
    task<void> start();
    task<void> stop();

    std::size_t size() const noexcept { return m_shards.size(); }
    std::uint32_t environments() const noexcept { return m_environments; }
    const rl::spaces& spaces() const noexcept { return m_spaces; }
    std::vector<peer_id> peers() const;
    runner_statistics statistics() const;
    void count_dropped(std::size_t steps);

    std::uint64_t publish(packed_policy latest);
    task<rollout> sample(std::size_t shard_index, std::uint32_t steps);
    task<evaluation> evaluate(evaluation_options options);
    task<std::vector<position>> positions();
    task<void> seek(std::vector<position> saved);

private:
    struct shard {
        async_mutex mutex;  // held for the whole of a request
        std::optional<actor_pool<runner>::reservation> held;
        std::uint32_t first = 0;
        std::vector<position> positions;
        bool is_current = false;  // the runner's environments are at `positions`
    };
    struct version {
        std::uint64_t number = 0;
        object<packed_policy> weights;
    };

    /// Makes an object of the latest policy on its first use, so that skipped versions never become objects.
    task<version> latest();
    task<runner_reply> locked_call(shard* target, runner_request request);
    /// Repeats the request on a replacement if the runner is lost. The caller holds the shard's mutex.
    task<runner_reply> call(shard* target, runner_request request);
    task<runner_reply> attempt(shard* target, runner_request request);
    void advance(shard& target, const runner_reply& reply) const;

    actor_pool<runner> m_pool;
    std::uint32_t m_environments;
    std::uint32_t m_replay_steps_max;
    rl::spaces m_spaces;
    std::deque<shard> m_shards;

    async_mutex m_storing;
    version m_stored;

    mutable std::mutex m_mutex;
    std::shared_ptr<const packed_policy> m_latest;
    runner_statistics m_statistics;
};

}  // namespace covey::rl::detail
