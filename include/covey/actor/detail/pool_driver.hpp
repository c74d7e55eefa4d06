// Carries out the decisions of a pool_policy, for any actor type.
#pragma once

#include <covey/actor/actor_end.hpp>
#include <covey/actor/actor_options.hpp>
#include <covey/actor/detail/pool_policy.hpp>
#include <covey/call/captured_error.hpp>
#include <covey/call/service.hpp>
#include <covey/core/function.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

namespace covey::detail {

/// An actor handle without its type.
class pooled_actor {
public:
    virtual ~pooled_actor() = default;
    virtual task<actor_end> terminated() const = 0;
    virtual task<void> stop() const = 0;
};

/// Thread-safe. It may outlive its peer, and is closed then.
class pool_driver {
public:
    using factory = unique_function<task<std::shared_ptr<const pooled_actor>>(actor_options)>;

    /// One request, from the queue to its release.
    class ticket {
    public:
        explicit ticket(std::shared_ptr<pool_driver> pool);
        ticket(const ticket&) = delete;
        ticket& operator=(const ticket&) = delete;
        ~ticket();

        /// Waits for an instance. Throws errc::shut_down, or the reason why none starts.
        task<void> wait();
        const pooled_actor& instance() const noexcept { return *m_actor; }
        /// Retires the instance if the error says that it is gone. Returns whether attempt number `attempt`, from 1, may be repeated.
        bool on_error(const error& failure, const call_options& options, int attempt);

    private:
        friend class pool_driver;
        std::shared_ptr<pool_driver> m_pool;
        pool_policy::assignment m_ids;
        std::shared_ptr<const pooled_actor> m_actor;
        event m_decided;
    };

    /// Throws errc::bad_argument.
    pool_driver(const actor_pool_options& options, factory make);

    /// Waits for `min_instances`. The pool closes with the last copy of the returned pointer.
    static task<std::shared_ptr<pool_driver>> start(std::shared_ptr<pool_driver> self);
    static task<void> stop(std::shared_ptr<pool_driver> self);
    void resize(std::uint32_t min_instances, std::uint32_t max_instances);
    actor_pool_statistics statistics() const;
    std::vector<std::shared_ptr<const pooled_actor>> ready_instances() const;

private:
    struct instance_state {
        peer_id target;  // none: the scheduler chooses
        std::shared_ptr<const pooled_actor> actor;
        event retired;
    };

    static task<void> run(std::shared_ptr<pool_driver> self);
    static task<void> run_instance(std::shared_ptr<pool_driver> self, pool_policy::id number, instance_state* state);
    task<void> start_and_watch(pool_policy::id number, instance_state* state);
    peer_id choose_peer(call_service& calls, instance_state& state);
    void close() noexcept;
    /// These two require the mutex.
    void dispatch() noexcept;
    [[noreturn]] void throw_unavailable() const;

    const std::string m_resources;
    const std::string m_where;
    actor_options m_options;
    factory m_make;

    mutable std::mutex m_mutex;
    pool_policy m_policy;
    std::map<pool_policy::id, ticket*> m_waiting;
    std::map<pool_policy::id, instance_state> m_instances;
    peer_id m_last_failed;
    bool m_has_failed_to_start = false;
    // The last failure to start. Each caller gets its own copy.
    std::optional<error> m_error;
    std::optional<captured_error> m_exception;
    event m_changed;
    event m_started;  // or failed to
    event m_ended;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/pool_driver.ipp>
#endif
