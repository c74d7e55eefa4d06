// runners: actors that step environments with the latest policy.
#pragma once

#include <covey/core/id.hpp>
#include <covey/rl/detail/erased.hpp>
#include <covey/rl/options.hpp>
#include <covey/rl/rollout.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <type_traits>
#include <vector>

namespace covey::rl {

namespace detail {
class runner_group;
}

/// A handle of a pool of runners, each of which steps some of the environments together. A runner that is lost is replaced, and its
/// episodes are replayed. Copies share the pool, which belongs to the peer that spawned it and stops after the last handle and stream.
/// Thread-safe; not serializable.
class runners {
public:
    /// For `spawn_runners`.
    explicit runners(std::shared_ptr<detail::runner_group> group) noexcept : m_group(std::move(group)) {}

    /// Makes a copy of the policy the latest version, and returns its number. It sends nothing: a runner fetches the version that is
    /// latest when its next rollout begins.
    template <policy P>
        requires wire::serializable<P>
    std::uint64_t publish(const P& latest) const {
        return publish_packed(detail::pack_policy(latest));
    }

    /// Returns an endless stream of rollouts, which continue the current episodes. Throws errc::bad_argument. The stream throws what an
    /// environment or policy throws, errc::shut_down after `stop`, and the last error if a request loses its runner eight times or
    /// crashes it twice. Another stream can continue after an error.
    stream<rollout> sample(sample_options options = {}) const;
    /// Plays whole episodes with the latest policy in separate environments, without affecting `sample`. Throws as the stream of `sample`.
    task<evaluation> evaluate(evaluation_options options = {}) const;

    /// Returns the position of every environment, for a checkpoint.
    task<std::vector<position>> positions() const;
    /// Makes the next rollout continue from saved positions. Throws errc::bad_argument if they do not fit the environments.
    task<void> seek(std::vector<position> saved) const;

    /// Returns the spaces of the environments.
    const rl::spaces& spaces() const noexcept;
    /// Returns the peer of each runner.
    std::vector<peer_id> peers() const;
    /// Returns the counts so far.
    runner_statistics statistics() const;
    /// Waits for the requests in flight, and stops the runners.
    task<void> stop() const;

private:
    std::uint64_t publish_packed(detail::packed_policy latest) const;

    std::shared_ptr<detail::runner_group> m_group;
};

namespace detail {

task<runners> start_runners(runner_options options, environment_factory make, packed_policy first);

/// Stores text as a string.
template <class T>
using stored_argument = std::conditional_t<std::is_convertible_v<const T&, const char*>, std::string, T>;

}  // namespace detail

/// Starts runners whose environments are constructed from copies of `args`. The policy becomes version 0. Throws errc::bad_argument, as
/// `spawn_pool`, and what constructing or resetting an environment throws.
template <environment E, class P, class... Args>
    requires policy<P> && wire::serializable<P> && std::constructible_from<E, detail::stored_argument<Args>...>
task<runners> spawn_runners(runner_options options, const P& first, const Args&... args) {
    return detail::start_runners(options, detail::pack_environment<E, detail::stored_argument<Args>...>(args...),
                                 detail::pack_policy<P>(first));
}

}  // namespace covey::rl
