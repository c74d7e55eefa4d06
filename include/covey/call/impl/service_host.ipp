#pragma once

#include <covey/call/detail/background_count.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/yield.hpp>
#include <covey/task/timeout.hpp>

#include <list>
#include <mutex>
#include <vector>

namespace covey {

namespace detail {

inline void log_exception(environment& env, std::string_view prefix, const std::exception& e) noexcept {
    try {
        env.log(log_level::warning, concat({prefix, e.what()}));
    } catch (const std::bad_alloc&) {
        env.log(log_level::warning, e.what());
    }
}

}  // namespace detail

class service_host::timer_entry final : public maintenance_timer, timer {
public:
    timer_entry(service_host& host, unique_function<void()> run, duration period)
        : timer(&on_timer), m_host(&host), m_env(&host.calls().env()), m_run(std::move(run)), m_period(period) {}

    void schedule(duration delay) noexcept override {
        const time_point when = after(m_env->now(), delay);
        const std::lock_guard lock(m_mutex);
        if (m_is_closed || when >= m_due) return;
        m_due = when;
        if (m_is_running || (m_is_armed && !m_env->cancel(*this))) return;  // on_timer() takes care of it
        arm();
    }

    /// Returns when the callback is not running and will not run again.
    void close() noexcept {
        for (;; detail::yield_thread()) {
            const std::lock_guard lock(m_mutex);
            m_is_closed = true;
            if (m_is_armed && m_env->cancel(*this)) m_is_armed = false;
            if (!m_is_armed && !m_is_running) return;
        }
    }

private:
    void arm() noexcept {
        try {
            m_env->arm(*this, m_due);
            m_is_armed = true;
        } catch (const std::bad_alloc&) {
            static_cast<void>(m_env->cancel(*this));
            m_is_armed = false;
            m_due = never;  // the next request tries again
        }
    }

    static void on_timer(timer& fired) noexcept {
        auto& self = static_cast<timer_entry&>(fired);
        std::unique_lock lock(self.m_mutex);
        self.m_is_armed = false;
        if (self.m_is_closed) return;
        self.m_is_running = true;
        self.m_due = self.m_period > duration::zero() ? after(self.m_env->now(), self.m_period) : never;
        lock.unlock();
        const bool is_open = self.run();
        lock.lock();
        self.m_is_running = false;
        if (!is_open) self.m_is_closed = true;
        if (!self.m_is_closed && self.m_due != never) self.arm();
    }

    bool run() noexcept {
        const shutdown_guard guard(*m_host);
        try {
            if (guard) m_run();
        } catch (const std::exception& e) {
            detail::log_exception(*m_env, "a maintenance callback failed: ", e);
        }
        return static_cast<bool>(guard);
    }

    service_host* m_host;
    environment* m_env;
    unique_function<void()> m_run;
    duration m_period;
    std::mutex m_mutex;
    time_point m_due = never;
    bool m_is_armed = false;
    bool m_is_running = false;
    bool m_is_closed = false;
};

struct service_host::state {
    std::recursive_mutex mutex;  // held while a service is constructed
    std::list<timer_entry> timers;
    std::vector<std::pair<const char*, detail::owning_ptr<entry>>> services;
    std::size_t drained = 0;  // services whose drain hook was started
    std::shared_ptr<detail::background_count> background;
};

COVEY_INLINE service_host::service_host(call_service& calls)
    : m_calls(&calls), m_control_context(calls.root_context()), m_state(std::make_unique<state>()) {
    m_control_context.scheduler = &calls.env().workers().control();
    m_state->background = get<detail::background_count>();
}

COVEY_INLINE service_host::~service_host() { close(); }

COVEY_INLINE service_host& service_host::of(const task_context& context) {
    if (context.peer != nullptr) return service_of<call_service>(*context.peer).services();
    throw error(errc::no_peer, "service_host::of() outside a peer: start the coroutine with covey::run(...) or peer.run(...)");
}

COVEY_INLINE std::size_t service_host::next_index() noexcept {
    static std::atomic<std::size_t> count{0};
    return count.fetch_add(1, std::memory_order_relaxed);
}

COVEY_INLINE service_host::entry& service_host::find_or_add(std::size_t index, const char* key,
                                                            detail::owning_ptr<entry> (*make)(service_host&)) {
    const std::lock_guard lock(m_state->mutex);
    for (const auto& [known, service] : m_state->services) {
        if (known == key) return *service;
    }
    detail::owning_ptr<entry> made = make(*this);
    entry& added = *m_state->services.emplace_back(key, std::move(made)).second;
    if (index < m_cache.size()) m_cache[index].store(&added, std::memory_order_release);
    return added;
}

namespace detail {

inline task<void> log_failure(environment* env, std::shared_ptr<background_count> count, task<void> work) {
    count->begin();
    const at_exit uncount([&count] { count->end(); });
    try {
        co_await std::move(work);
    } catch (const stopped&) {
        co_return;
    } catch (const std::exception& e) {
        log_exception(*env, "a background task failed: ", e);
    }
}

}  // namespace detail

COVEY_INLINE void service_host::spawn(task<void> work) {
    m_calls->run_detached(detail::log_failure(&m_calls->env(), m_state->background, std::move(work)), m_calls->root_context());
}

COVEY_INLINE void service_host::spawn_control(task<void> work) {
    m_calls->run_detached(detail::log_failure(&m_calls->env(), m_state->background, std::move(work)), m_control_context);
}

COVEY_INLINE maintenance_timer& service_host::add_maintenance(unique_function<void()> callback, time_span period) {
    const std::lock_guard lock(m_state->mutex);
    timer_entry& added = m_state->timers.emplace_back(*this, std::move(callback), period);
    if (period > duration::zero()) added.schedule(period);
    return added;
}

COVEY_INLINE service_host::shutdown_guard::shutdown_guard(service_host& host) noexcept : m_calls(&host.calls()) {
    m_calls->records().serving.begin();  // first: either the peer waits for this guard, or the guard sees that it is closed
    if (!m_calls->is_closed()) m_is_open = true;
}

COVEY_INLINE service_host::shutdown_guard::~shutdown_guard() { m_calls->records().serving.end(); }

COVEY_INLINE task<void> service_host::drain() {
    std::vector<entry*> all;
    {
        const std::lock_guard lock(m_state->mutex);
        while (m_state->drained < m_state->services.size()) all.push_back(m_state->services[m_state->drained++].second.get());
    }
    for (entry* const each : all) {
        try {
            task<void> hook = each->drain();
            // A hook that hangs leaves time for the next ones.
            const time_point end = m_calls->records().leave_by.load(std::memory_order_relaxed);
            const duration share = end == never ? duration::max() : std::max((end - m_calls->env().now()) / 2, duration::zero());
            if (hook) co_await timeout(std::move(hook), std::min(call_service::hand_over_limit, share));
        } catch (const std::exception& e) {
            m_calls->env().log(log_level::warning, detail::concat({"handoff failed while leaving the mesh: ", e.what()}));
        } catch (const stopped&) {
            co_return;
        }
    }
}

COVEY_INLINE void service_host::close() noexcept {
    std::unique_lock lock(m_state->mutex);
    for (timer_entry& each : m_state->timers) {
        lock.unlock();  // a running callback may need it
        each.close();
        lock.lock();
    }
    const auto closing = std::exchange(m_state->services, {});
    for (std::atomic<entry*>& each : m_cache) each.store(nullptr, std::memory_order_release);
    lock.unlock();
    for (const auto& each : closing) each.second->close();
}

}  // namespace covey
