// Carries out the decisions of a pool_policy, for any actor type.
#pragma once

#include <covey/actor/actor_end.hpp>
#include <covey/actor/detail/actor_handle.hpp>
#include <covey/actor/detail/pool_policy.hpp>
#include <covey/call/captured_error.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/service.hpp>
#include <covey/core/function.hpp>
#include <covey/task/detail/call_keeper.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

namespace covey::detail {

/// An actor handle without its type.
class pooled_actor {
public:
    virtual ~pooled_actor() = default;
    virtual peer_id where() const noexcept = 0;
    virtual task<actor_end> terminated() const = 0;
    virtual task<void> stop() const = 0;
    virtual const actor_handle& untyped() const noexcept = 0;
};

/// Thread-safe. Runs as control work, so it scales while instances hold every worker. It may outlive its peer, and is closed then.
class pool_driver final : public awaited_pool {
public:
    using factory = unique_function<task<std::shared_ptr<const pooled_actor>>(const call_options&, request_ptr)>;
    /// See managed_pool. Each may be empty.
    struct hooks {
        unique_function<task<void>(pool_policy::id, const pooled_actor&)> prepare;
        unique_function<void(pool_policy::id, bool)> on_ended;
        unique_function<void()> on_change;
    };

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
        /// Returns what holds the ticket while an abandoned request runs, and retires the instance if that is lost meanwhile.
        static std::shared_ptr<call_keeper> keeper(std::shared_ptr<ticket> self);

    private:
        friend class pool_driver;
        void on_lost();

        std::shared_ptr<pool_driver> m_pool;
        pool_policy::assignment m_ids;
        std::shared_ptr<const pooled_actor> m_actor;
        event m_decided;
    };

    /// Throws errc::bad_argument.
    pool_driver(const actor_pool_options& options, factory make, hooks callbacks = {});

    /// Waits for `min_instances`. The pool closes with the last copy of the returned pointer.
    static task<std::shared_ptr<pool_driver>> start(std::shared_ptr<pool_driver> self);
    static task<void> stop(std::shared_ptr<pool_driver> self);
    void resize(std::uint32_t min_instances, std::uint32_t max_instances);
    bool can_answer() const;
    actor_pool_statistics statistics() const;
    std::vector<std::shared_ptr<const pooled_actor>> ready_instances() const;

    // See managed_pool.
    static void launch(std::shared_ptr<pool_driver> self, const task_context& owner);
    pool_policy::id adopt(std::shared_ptr<const pooled_actor> instance);
    void detach() noexcept;
    void set_load(std::size_t total, const std::map<pool_policy::id, std::size_t>& running);
    void replace(pool_policy::id instance);
    void reset();
    void remove(pool_policy::id instance);
    std::vector<pool_policy::id> ready_ids() const;
    std::optional<error> failure() const;

private:
    struct instance_state {
        peer_id target;  // none: not placed yet
        std::shared_ptr<const pooled_actor> actor;
        bool is_lost = false;
        bool has_ended = false;  // as its peer has confirmed
        event retired;
    };

    std::size_t visit_instances(function_ref<void(const actor_state*, object_id)> visit) const override;
    static task<void> run(std::shared_ptr<pool_driver> self);
    static task<void> run_instance(std::shared_ptr<pool_driver> self, pool_policy::id number, instance_state* state);
    /// Stops an instance that could not be reached, if its peer returns. Other handles would keep it and its resources.
    static task<void> stop_on_return(std::shared_ptr<pool_driver> self, std::shared_ptr<const pooled_actor> instance);
    task<void> start_and_watch(pool_policy::id number, instance_state* state);
    task<std::shared_ptr<const pooled_actor>> spawn(pool_policy::id number, instance_state* state);
    void on_loading(pool_policy::id number);
    peer_id choose_peer(call_service& calls, const resource_request& request, const std::vector<peer_id>& absent, instance_state& state);
    void close() noexcept;
    /// These require the mutex.
    void retire(pool_policy::id instance);
    void note_loss(instance_state& state);
    void dispatch() noexcept;
    [[noreturn]] void throw_unavailable() const;

    request_ptr m_request;  // null: instances need nothing
    factory m_make;
    hooks m_hooks;
    std::atomic<bool> m_is_detached{false};

    mutable std::mutex m_mutex;
    pool_policy m_policy;
    std::map<pool_policy::id, ticket*> m_waiting;
    std::map<pool_policy::id, instance_state> m_instances;
    peer_id m_last_failed;
    std::vector<peer_id> m_lost;  // the peers of the lost instances that have not been replaced
    bool m_has_crashed = false;   // an instance may have crashed its process
    bool m_has_failed_to_start = false;
    std::atomic<std::uint64_t> m_abandoned{0};  // instances given to stop_on_return so far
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
