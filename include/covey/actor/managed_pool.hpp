// managed_pool<T>: an actor pool for libraries that route requests themselves.
#pragma once

#include <covey/actor/pool.hpp>

#include <concepts>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

namespace covey {

/// Starts, places, replaces and stops instances as an `actor_pool` does, for the load that its owner reports. It does not see the
/// requests, so T's `on_stop` must wait for them. Thread-safe.
template <std::default_initializable T>
class managed_pool {
public:
    /// Identifies an instance within the pool.
    using id = std::uint64_t;
    /// Callbacks, all required. They run as control work without a lock held, possibly after the pool's destruction.
    struct hooks {
        unique_function<task<void>(id, actor<T>)> prepare;  ///< runs before a new instance is ready; an exception fails its start
        unique_function<void(id, bool)> on_ended;           ///< the flag is true if the pool did not stop the instance
        unique_function<void()> on_change;                  ///< `ready`, `statistics` or `failure` may have changed
    };

    /// Does nothing until `start`. Throws errc::bad_argument.
    managed_pool(const actor_pool_options& options, hooks callbacks) {
        auto prepare = [typed = std::move(callbacks.prepare)](id instance, const detail::pooled_actor& any) mutable {
            return typed(instance, detail::pooled<T>::of(any));
        };
        detail::pool_driver::hooks untyped{std::move(prepare), std::move(callbacks.on_ended), std::move(callbacks.on_change)};
        m_driver = std::make_shared<detail::pool_driver>(options, detail::pooled<T>::factory(), std::move(untyped));
    }
    managed_pool(const managed_pool&) = delete;
    managed_pool& operator=(const managed_pool&) = delete;
    ~managed_pool() { detach(); }

    /// Adds an instance that is ready, such as one of an earlier pool. Call it before `start`.
    id adopt(actor<T> instance) { return m_driver->adopt(std::make_shared<detail::pooled<T>>(std::move(instance))); }
    /// Starts the pool on the peer of that context.
    void start(const task_context& owner) { detail::pool_driver::launch(m_driver, owner); }
    /// Stops every instance and waits for them.
    task<void> stop() { return detail::pool_driver::stop(m_driver); }
    /// Ends the pool without stopping its instances, which live as long as other handles do.
    void detach() noexcept { m_driver->detach(); }

    /// Sets the number of queued and running requests, and how many run on each instance.
    void set_load(std::size_t total, const std::map<id, std::size_t>& running) { m_driver->set_load(total, running); }
    /// As `actor_pool::resize`.
    void resize(std::uint32_t min_instances, std::uint32_t max_instances) { m_driver->resize(min_instances, max_instances); }
    /// Stops the instance once a successor is ready. Successors start one at a time, and may exceed `max_instances` by one.
    void replace(id instance) { m_driver->replace(instance); }
    /// Cancels the pending replacements, and forgets earlier failures to start.
    void reset() { m_driver->reset(); }
    /// Stops the instance now. The pool starts another if the load needs it.
    void remove(id instance) { m_driver->remove(instance); }

    /// Returns the instances that accept requests.
    std::vector<id> ready() const { return m_driver->ready_ids(); }
    /// Returns the numbers of instances.
    actor_pool_statistics statistics() const { return m_driver->statistics(); }
    /// Returns why instances fail to start, between attempts after the third. An exception becomes errc::actor_lost.
    std::optional<error> failure() const { return m_driver->failure(); }

private:
    std::shared_ptr<detail::pool_driver> m_driver;
};

}  // namespace covey
