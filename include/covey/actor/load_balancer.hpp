// The request queue of an actor pool: a state machine without I/O.
#pragma once

#include <covey/core/config.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>

namespace covey {

/// Keeps requests until an instance has capacity, and then assigns the oldest to the least loaded instance. A request with a key waits
/// for the instance that the key hashes to, and delays no request for another. The caller bounds the queue. Not thread-safe.
class load_balancer {
public:
    /// Identifies a request or an instance; never 0. Requests with lower ids go first.
    using id = std::uint64_t;
    /// A request that has left the queue.
    struct assignment {
        id request = 0;   ///< as given to `enqueue`
        id instance = 0;  ///< counts the request until `release`
    };

    /// Assigns at most `max_concurrency` requests to an instance at a time.
    explicit load_balancer(std::size_t max_concurrency) noexcept : m_max_concurrency(max_concurrency) {}

    /// Adds an instance, or resumes a suspended one.
    void add(id instance);
    /// Assigns nothing to the instance, but keeps counting its requests.
    void suspend(id instance);
    /// Forgets the instance and its requests.
    void erase(id instance);

    /// Queues a request. A key of 0 allows any instance.
    void enqueue(id request, std::uint64_t key = 0);
    /// Removes a request from the queue, if it is there.
    void cancel(id request) noexcept;
    /// Assigns one queued request, if possible. Call it after any other input until it returns nothing.
    std::optional<assignment> assign() noexcept;
    /// Assigns a request without queueing it. Returns the instance, or 0 if the request must wait.
    id try_assign(std::uint64_t key = 0) noexcept;
    /// Ends a request on that instance. For one that may be abandoned, call this from a value given to `keep_until_ended`.
    void release(id instance) noexcept;

    /// Returns the oldest queued request, or 0.
    id oldest() const noexcept { return m_queue.empty() ? 0 : m_queue.begin()->first; }
    /// Returns the number of queued requests.
    std::size_t queued() const noexcept { return m_queue.size(); }
    /// Returns the number of assigned requests.
    std::size_t in_flight() const noexcept { return m_in_flight; }
    /// Returns the number of requests assigned to that instance.
    std::size_t load(id instance) const noexcept;
    /// Returns true if some instance is not suspended.
    bool has_instances() const noexcept { return owner(0) != 0; }

private:
    struct slot {
        bool is_suspended = true;
        std::size_t load = 0;
        std::uint64_t last_used = 0;
        std::set<id> keyed;  // the queued requests that wait for this instance
    };

    bool has_capacity(const slot& instance) const noexcept { return !instance.is_suspended && instance.load < m_max_concurrency; }
    id owner(std::uint64_t key) const noexcept;
    id least_loaded() const noexcept;
    void redistribute_keys();

    std::size_t m_max_concurrency;
    std::map<id, slot> m_instances;
    std::map<id, std::uint64_t> m_queue;  // with their keys
    std::set<id> m_unkeyed;
    std::size_t m_in_flight = 0;
    std::uint64_t m_assignments = 0;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/actor/impl/load_balancer.ipp>
#endif
