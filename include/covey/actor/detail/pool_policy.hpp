// Assignment and scaling decisions of an actor pool: a state machine without I/O.
#pragma once

#include <covey/actor/load_balancer.hpp>
#include <covey/actor/pool_options.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

namespace covey::detail {

/// Grows with the demand at once, and shrinks to the highest demand of the last `idle_timeout`. Not thread-safe.
class pool_policy {
public:
    using id = std::uint64_t;
    static constexpr std::uint32_t instance_limit = 4096;
    static constexpr int max_start_failures = 3;

    using assignment = load_balancer::assignment;  ///< instance 0: the request is rejected
    struct decisions {
        std::vector<id> start;  ///< each ends with `on_ended`
        std::vector<id> stop;
        time_point next = never;  ///< when to call `scale` again at the latest
    };

    /// These two throw errc::bad_argument.
    explicit pool_policy(const actor_pool_options& options);
    void resize(std::uint32_t min_instances, std::uint32_t max_instances);
    /// Rejects the queued and all later requests, and stops each instance once it is idle.
    void close() noexcept;
    bool is_closed() const noexcept { return m_max == 0; }

    /// Throws errc::overloaded.
    id enqueue();
    void cancel(id request) noexcept { m_requests.cancel(request); }
    /// Decides on the oldest request, if that is possible. Call it after any other input until it returns nothing.
    std::optional<assignment> assign() noexcept;
    void release(id instance) noexcept { m_requests.release(instance); }

    /// These four are described in managed_pool. `replace` returns false if nothing has changed.
    void set_load(std::size_t total, const std::map<id, std::size_t>& running);
    id adopt();
    bool replace(id instance) noexcept;
    void reset() noexcept;

    /// The instance has its resources. It now finishes its start even if the demand ends, unless the pool exceeds its maximum.
    void on_loading(id instance);
    void on_started(id instance);
    /// The instance gets no more requests. Its `on_ended` follows.
    void on_lost(id instance) noexcept;
    /// Counts as a failure to start if the instance was still starting.
    void on_ended(id instance, time_point now) noexcept;

    /// Returns true if the requests have changed what `scale` would decide.
    bool should_scale() const noexcept;
    decisions scale(time_point now);

    std::size_t max_instances() const noexcept { return m_max; }
    bool is_ready(id instance) const noexcept;
    bool has_min_instances() const noexcept { return count(state::ready) >= m_min; }
    /// Returns true between attempts to start an instance, once several in a row have failed.
    bool is_failing() const noexcept { return m_failures >= max_start_failures && m_retry_at && count(state::starting) == 0; }
    bool can_answer() const noexcept { return !is_closed() && (count(state::ready) != 0 || (m_min == 0 && !is_failing())); }
    actor_pool_statistics statistics() const noexcept;

private:
    enum class state : std::uint8_t { starting, ready, draining, stopping };
    struct slot {
        state is = state::starting;
        std::size_t reported_load = 0;
        bool is_outdated = false;  // it needs a successor, which does not wait for its end
        bool is_loading = false;   // it is starting, and has its resources
    };

    std::size_t count(state which) const noexcept;
    /// Returns the number of instances that the current requests need.
    std::size_t demand() const noexcept;
    /// Returns the number of starting and ready instances, without the successor.
    std::size_t active() const noexcept { return count(state::starting) + count(state::ready) - (m_successor != 0 ? 1 : 0); }
    bool may_start() const noexcept;
    id start(decisions& out);
    /// Takes the least useful of the active instances, or of the outdated ones, out of service.
    void drain_one(bool only_outdated);
    void grow(std::size_t target, decisions& out);
    void shrink(std::size_t target, decisions& out);

    std::size_t m_min = 0;
    std::size_t m_max = 1;
    std::size_t m_concurrency;
    std::size_t m_max_queued;
    duration m_idle_timeout;
    id m_last_id = 0;
    load_balancer m_requests;
    std::map<id, slot> m_instances;
    id m_successor = 0;  // is starting in order to replace an outdated instance
    std::size_t m_reported_load = 0;
    std::size_t m_scaled_for = 0;            // the demand at the last `scale`
    std::size_t m_peak = 0;                  // the highest demand since
    std::vector<time_point> m_needed_until;  // [k]: until when more than k instances are kept
    int m_failures = 0;                      // to start, in a row
    std::optional<time_point> m_retry_at;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/pool_policy.ipp>
#endif
