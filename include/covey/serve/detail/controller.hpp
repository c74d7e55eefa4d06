// Scales and updates one deployment. No request passes through it.
#pragma once

#include <covey/actor/managed_pool.hpp>
#include <covey/core/metrics.hpp>
#include <covey/serve/detail/directory.hpp>
#include <covey/serve/detail/instance.hpp>
#include <covey/serve/detail/rollout_policy.hpp>

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey::serve::detail {

struct saved_instance {
    std::uint64_t id = 0;
    std::uint64_t version_number = 0;
    actor<instance_actor> handle;
};

/// What a controller needs to continue on another peer. Its replicas keep the instances alive meanwhile.
struct saved_deployment {
    std::uint64_t id = 0;  // 0: not created yet
    std::string type;
    settings config;
    version committed;
    std::uint64_t last_version = 1;
    std::vector<saved_instance> instances;
    bool is_stopping = false;
};

inline std::string actor_name(const std::string& deployment) { return "serve/" + deployment; }

/// Runs as control work. Thread-safe.
class controller : public std::enable_shared_from_this<controller> {
public:
    controller(service_host& host, saved_deployment state);
    /// Throws errc::bad_argument.
    void start(const task_context& owner);
    /// Ends the controller, but not the instances.
    void close() noexcept;
    /// Returns the state to be saved.
    saved_deployment current_state();

    /// What other peers call.
    static task<answer> receive(std::string name, std::uint64_t id, command what);

private:
    using pool = managed_pool<instance_actor>;
    struct member {
        saved_instance saved;
        bool is_loaded = false;
        time_point next_check{};
        bool is_checking = false;
    };
    struct update {
        std::uint64_t command_id = 0;
        version wanted;
        std::string cause;  // of the last failure
        bool has_ended = false;
        bool has_failed = false;
    };
    struct router_load {
        commands::report last;
        time_point expires{};
    };

    task<void> handle(commands::watch known, answer* out);
    task<void> handle(commands::report load, answer* out);
    task<void> handle(commands::status query, answer* out);
    task<void> handle(commands::resize limits, answer* out);
    task<void> handle(commands::stop, answer* out);
    task<void> handle(version wanted, answer* out);
    /// Evaluates the condition with the mutex held, after each reconciliation.
    task<void> wait_until(unique_function<bool()> condition);
    task<void> wait_until_saved();

    static task<void> run(std::shared_ptr<controller> self);
    task<void> keep_reconciling();
    task<void> keep_saving();
    /// Stops the instances and ends the actor, whether or not a caller still waits.
    static task<void> finish_stop(std::shared_ptr<controller> self);
    task<void> stop_instances();
    static task<void> prepare(std::shared_ptr<controller> self, pool::id number, actor<instance_actor> handle);
    static task<void> check_health(std::shared_ptr<controller> self, pool::id number, instance_address at, duration limit);
    void on_ended(pool::id number, bool was_lost);
    time_point now() const noexcept { return m_host->calls().env().now(); }

    // These require the mutex.
    const version& wanted_version() const noexcept { return m_rollout.is_updating() ? m_update->wanted : m_state.committed; }
    std::vector<pool::id> ready() const;
    bool has_outdated() const;
    bool is_loading() const;
    /// Returns false if no instance is ready, unless the deployment has scaled to zero or is starting normally from there.
    bool can_answer(const routing_table& routes);
    void on_failure(pool::id number, const std::exception& cause);
    void apply_load();
    void advance_rollout();
    void start_health_checks();
    void publish();
    void mark_unsaved();
    deployment_status status() const;

    service_host* m_host;
    const std::string m_name;
    const std::uint64_t m_id;
    metrics::gauge m_instance_count;
    std::optional<pool> m_pool;
    event m_closed;
    event m_changed;
    event m_unsaved;

    std::mutex m_mutex;
    saved_deployment m_state;
    std::uint64_t m_revision = 0;
    std::uint64_t m_saved_revision = 0;
    std::map<pool::id, member> m_members;
    std::map<peer_id, router_load> m_routers;
    routing_table m_routes;
    bool m_has_failed_to_start = false;  // since an instance was last ready
    bool m_needs_successor = false;      // the last instance was unhealthy
    time_point m_blocked_since = never;  // the first instance waits for resources
    rollout_policy m_rollout;
    std::shared_ptr<update> m_update;  // the last one
    std::shared_ptr<event> m_next_round = std::make_shared<event>();
};

/// The named, replicated actor that stores a deployment. The controller runs wherever this actor does.
class deployment_actor {
public:
    saved_deployment snapshot() const { return m_state; }
    static deployment_actor restore(saved_deployment state);
    task<void> on_start();

    /// Starts the controller if there is none. Returns why the options are invalid, if they are.
    task<std::optional<failure>> save(saved_deployment state);
    /// Returns the content of a handle and the name of the class.
    std::pair<deployment_ref, std::string> describe(context& about) const;

private:
    saved_deployment m_state;
    std::shared_ptr<controller> m_controller;  // closes it when destroyed
};

}  // namespace covey::serve::detail

#ifndef COVEY_COMPILED
#include <covey/serve/impl/controller.ipp>
#include <covey/serve/impl/controller_commands.ipp>
#endif
