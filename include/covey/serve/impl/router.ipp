// Queues one peer's requests to one deployment, and assigns them to instances.
#pragma once

#include <covey/actor/load_balancer.hpp>
#include <covey/call/crash.hpp>
#include <covey/call/service.hpp>
#include <covey/core/metrics.hpp>
#include <covey/serve/detail/request.hpp>
#include <covey/serve/detail/wait.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>
#include <map>
#include <mutex>
#include <utility>

namespace covey::serve::detail {

/// Takes over the slot of an abandoned request, and releases it when the instance has answered.
struct occupancy {
    occupancy() = default;
    occupancy(const occupancy&) = delete;
    occupancy& operator=(const occupancy&) = delete;
    ~occupancy();

    std::shared_ptr<router> owner;  // null: the request has released its slot
    std::uint64_t instance = 0;
};

/// While it has requests, it follows the controller's routing table and reports its load, both in the background. A request needs the
/// controller only if no known instance accepts it. Thread-safe.
class router : public std::enable_shared_from_this<router> {
public:
    /// What a failed attempt says about its destination.
    enum class suspect : std::uint8_t { nothing, instance, peer };

    router(service_host& host, shared_ref to)
        : m_calls(&host.calls()), m_ref(std::move(to)), m_balancer(m_ref->max_concurrency), m_max_requests(m_ref->max_requests) {}

    static std::shared_ptr<router> of(const task_context& caller, const shared_ref& to) {
        service_host& host = service_host::of(caller);
        cache& all = *host.get<cache>();
        const std::lock_guard lock(all.mutex);
        if (const auto at = all.routers.find(to->id); at != all.routers.end()) return at->second;
        if (all.routers.size() >= max_cached) std::erase_if(all.routers, [](const auto& each) { return each.second.use_count() == 1; });
        return all.routers.emplace(to->id, std::make_shared<router>(host, to)).first->second;
    }

    call_service& calls() const noexcept { return *m_calls; }
    time_point now() const noexcept { return m_calls->env().now(); }
    const std::string& name() const noexcept { return m_ref->name; }
    void count_retry() const { m_retried.add(); }

    bool probe() {
        const std::lock_guard lock(m_mutex);
        activate();
        m_was_probed = true;
        return m_is_ready;
    }
    task<bool> probe_afresh() {
        probe();
        if (!m_has_heard.is_set()) co_await wait_for(&m_has_heard, std::chrono::seconds(1));
        const std::lock_guard lock(m_mutex);
        co_return m_is_ready && (m_has_heard.is_set() || !m_instances.empty());
    }

    void submit(request& r) {
        const std::lock_guard lock(m_mutex);
        if (m_requests >= m_max_requests) {
            m_rejected.add();
            throw error(errc::overloaded, message(name(), "its queue is full; retry later, or raise max_queued or max_instances"));
        }
        activate();
        m_was_used = true;
        r.m_id = ++m_last_id;
        ++m_requests;
        place(r);
    }

    void resubmit(request& r, suspect blamed) {
        const std::lock_guard lock(m_mutex);
        const instance_address failed = std::exchange(r.m_instance, {});
        m_balancer.release(failed.id);
        suspend_locked(failed, blamed);
        enqueue(r);
    }
    void suspend(const instance_address& failed, suspect blamed) {
        const std::lock_guard lock(m_mutex);
        suspend_locked(failed, blamed);
        dispatch();
    }

    void finish(request& r) noexcept {
        (r.m_has_succeeded ? m_succeeded : m_failed).add();
        m_latency.observe(now() - r.m_begin);
        const std::lock_guard lock(m_mutex);
        if (r.m_instance.id == 0) {
            m_balancer.cancel(r.m_id);
            m_waiting.erase(r.m_id);
        } else if (r.m_has_succeeded || r.m_occupancy == nullptr) {
            m_balancer.release(r.m_instance.id);
        } else {
            r.m_occupancy->owner = r.m_router;
            r.m_occupancy->instance = r.m_instance.id;
            return;
        }
        --m_requests;
        dispatch();
    }
    void release(std::uint64_t instance) noexcept {
        const std::lock_guard lock(m_mutex);
        --m_requests;
        m_balancer.release(instance);
        dispatch();
    }

private:
    static constexpr std::size_t max_cached = 1024;
    static constexpr duration report_period = std::chrono::milliseconds(100);
    static constexpr duration min_report_gap = std::chrono::milliseconds(1);
    static constexpr duration suspension = std::chrono::milliseconds(500);
    static constexpr duration idle_after = std::chrono::seconds(5);

    struct cache {
        std::mutex mutex;
        std::map<std::uint64_t, std::shared_ptr<router>> routers;
    };
    struct destination {
        peer_id peer;
        time_point suspended_until{};
    };

    // These five require the mutex.
    void activate() {
        if (!m_is_active) m_calls->services().spawn_control(run(shared_from_this()));
        m_is_active = true;
    }
    void place(request& r) {
        const std::uint64_t free = m_balancer.try_assign(r.m_key);
        if (free == 0) return enqueue(r);
        r.m_instance = {free, m_instances.at(free).peer};
    }
    void enqueue(request& r) {
        r.m_must_wait = true;
        r.m_decided.reset();
        m_waiting.emplace(r.m_id, &r);
        m_balancer.enqueue(r.m_id, r.m_key);
        if (m_requests > m_reported) m_load_rose.set();
        dispatch();
    }
    void dispatch() noexcept {
        while (const std::optional<load_balancer::assignment> next = m_balancer.assign()) {
            request& r = *m_waiting.extract(next->request).mapped();
            r.m_instance = {next->instance, m_instances.at(next->instance).peer};
            r.m_decided.set();
        }
        if (!m_unavailable || m_balancer.has_instances()) return;
        for (const auto& [id, r] : std::exchange(m_waiting, {})) {
            m_balancer.cancel(id);
            r->m_rejection = m_unavailable;
            r->m_decided.set();
        }
    }
    void suspend_locked(const instance_address& failed, suspect blamed) {
        if (blamed == suspect::nothing) return;
        for (auto& [id, each] : m_instances) {
            if (blamed == suspect::peer ? each.peer != failed.peer : id != failed.id) continue;
            each.suspended_until = after(now(), suspension);
            m_balancer.suspend(id);
        }
    }

    static task<void> run(std::shared_ptr<router> self) {
        for (bool is_active = true; is_active;) {
            co_await when_any(self->report_load(), self->follow_routes(), self->maintain_until_idle());
            const std::lock_guard lock(self->m_mutex);
            is_active = self->m_is_active = self->m_requests != 0 || self->m_was_probed;
            self->m_has_heard.reset();
            self->m_unavailable.reset();
        }
    }

    task<void> maintain_until_idle() {
        std::uint64_t last_seen = 0;
        for (duration idle{}; idle < idle_after;) {
            co_await schedule_after(report_period);
            const std::lock_guard lock(m_mutex);
            const bool was_probed = std::exchange(m_was_probed, false);
            const bool is_idle = std::exchange(last_seen, m_last_id) == m_last_id && m_requests == 0 && !was_probed;
            idle = is_idle ? idle + report_period : duration::zero();
            const time_point current = now();
            for (const auto& [id, each] : m_instances) {
                if (each.suspended_until <= current) m_balancer.add(id);
            }
            dispatch();
        }
    }

    task<answer> ask(command what) {
        peer_id hint;
        {
            const std::lock_guard lock(m_mutex);
            hint = m_controller;
        }
        answer said = co_await ask_controller(m_ref, hint, std::move(what));
        const std::lock_guard lock(m_mutex);
        if (said.controller) m_controller = said.controller;
        co_return said;
    }

    task<void> follow_routes() {
        for (commands::watch known;;) {
            const answer said = co_await ask(known);
            known.epoch = said.routes.epoch;
            apply(said);
            if (said.failed) co_await schedule_after(suspension);
        }
    }
    /// Without a controller, as in a partition, the known instances stay in use.
    void apply(const answer& said) {
        const std::lock_guard lock(m_mutex);
        m_unavailable = said.failed ? said.failed : said.routes.unavailable;
        m_is_ready = said.failed ? said.failed != was_stopped(name()) && !m_instances.empty() : !said.routes.is_failing;
        m_has_heard.set();
        if (!said.failed) {
            m_max_requests = said.routes.max_requests;
            std::map<std::uint64_t, destination> before = std::exchange(m_instances, {});
            for (const instance_address& each : said.routes.instances) {
                if (m_instances.insert(before.extract(each.id)).inserted) continue;
                m_instances[each.id].peer = each.peer;
                m_balancer.add(each.id);
            }
            for (const auto& [id, gone] : before) m_balancer.erase(id);
        }
        dispatch();
    }

    task<void> report_load() {
        for (;;) {
            if (const std::optional<command> load = sample_load()) static_cast<void>(co_await ask(*load));
            co_await schedule_after(min_report_gap);
            co_await wait_for(&m_load_rose, report_period);
        }
    }
    /// Returns nothing if there was no request since the last report.
    std::optional<command> sample_load() {
        const std::lock_guard lock(m_mutex);
        m_load_rose.reset();
        m_reported = m_requests;
        if (!std::exchange(m_was_used, m_requests != 0)) return std::nullopt;
        commands::report load{m_calls->self(), m_waiting.size(), m_requests - m_waiting.size(), {}};
        for (const auto& [id, each] : m_instances) {
            if (const std::size_t running = m_balancer.load(id); running != 0) load.running.emplace_back(id, running);
        }
        return load;
    }

    metrics::counter outcome_counter(const char* outcome) const {
        return {"covey_serve_requests_total", "Requests to a deployment, by outcome.", {{"deployment", name()}, {"outcome", outcome}}};
    }

    call_service* m_calls;
    shared_ref m_ref;
    metrics::counter m_succeeded = outcome_counter("ok");
    metrics::counter m_failed = outcome_counter("error");
    metrics::counter m_rejected = outcome_counter("overloaded");
    metrics::counter m_retried{"covey_serve_retries_total", "Requests sent again after a failure.", {{"deployment", name()}}};
    metrics::histogram m_latency{"covey_serve_request_seconds", "Request latency, including the queue.", {{"deployment", name()}}};

    std::mutex m_mutex;
    load_balancer m_balancer;
    std::map<std::uint64_t, destination> m_instances;
    std::map<std::uint64_t, request*> m_waiting;
    std::optional<failure> m_unavailable;
    peer_id m_controller = m_ref->controller;
    std::uint64_t m_max_requests;
    std::uint64_t m_last_id = 0;
    std::uint64_t m_requests = 0;  // queued and in flight
    std::uint64_t m_reported = 0;
    bool m_is_ready = true;
    bool m_is_active = false;  // `run` is running
    bool m_was_used = false;   // since the last report
    bool m_was_probed = false;
    event m_has_heard;  // from the controller, while it is active
    event m_load_rose;
};

COVEY_INLINE bool probe(const shared_ref& to) {
    const call_service* const calls = call_service::receiving();
    if (calls == nullptr) throw error(errc::no_peer, "service::is_ready() must be called from a coroutine running on a peer");
    return router::of(calls->root_context(), to)->probe();
}

COVEY_INLINE task<bool> probe_afresh(shared_ref to) {
    const task_context& here = co_await get_context();
    co_return co_await router::of(here, to)->probe_afresh();
}

COVEY_INLINE request::request(const task_context& caller, const shared_ref& to, std::uint64_t key, const call_options& options)
    : m_router(router::of(caller, to)),
      m_key(key),
      m_begin(m_router->now()),
      m_deadline(options.deadline != duration::zero() ? std::min(caller.deadline, after(m_begin, options.deadline)) : caller.deadline),
      m_retry_on(options.retry_on),
      m_priority(options.priority),
      m_is_idempotent(!options.at_most_once && (options.idempotent || to->is_idempotent)),
      m_is_at_most_once(options.at_most_once),
      m_retries(m_is_idempotent ? 3 : 0) {
    if (options.retries >= 0 && !options.at_most_once) m_retries = options.retries;
    m_router->submit(*this);
}

COVEY_INLINE occupancy::~occupancy() {
    if (owner != nullptr) owner->release(instance);
}

COVEY_INLINE std::shared_ptr<const void> request::share_occupancy() { return m_occupancy = std::make_shared<occupancy>(); }

COVEY_INLINE request::~request() { m_router->finish(*this); }

COVEY_INLINE void request::throw_expired() const {
    throw error(errc::timed_out, message(m_router->name(), "no instance was free within the deadline; extend it, or raise max_instances"));
}

COVEY_INLINE task<void> request::wait() {
    try {
        if (m_deadline == never) {
            co_await m_decided.wait();
        } else {
            co_await timeout(m_decided.wait(), m_deadline - m_router->now());
        }
    } catch (const error&) {
        throw_expired();
    }
    if (m_rejection) throw error(m_rejection->code, m_rejection->text);
}

COVEY_INLINE call_options request::attempt() const {
    call_options options{.target = m_instance.peer, .priority = m_priority};
    if (m_deadline == never) return options;
    options.deadline = m_deadline - m_router->now();
    if (options.deadline <= duration::zero()) throw_expired();
    return options;
}

COVEY_INLINE request_header request::header() const noexcept {
    return {m_instance.id, std::chrono::milliseconds(10 << m_busy_count), m_is_idempotent, m_is_at_most_once, m_has_seen_crash};
}

COVEY_INLINE scheduler* request::local_workers() const noexcept {
    return m_instance.peer == m_router->calls().self() ? m_router->calls().root_context().scheduler : nullptr;
}

COVEY_INLINE void request::on_refused(verdict why) {
    if (why == verdict::busy) m_busy_count = std::min(m_busy_count + 1, 6);
    m_router->resubmit(*this, why == verdict::busy ? router::suspect::nothing : router::suspect::instance);
}

COVEY_INLINE bool request::retry_after(const error& cause) {
    constexpr int max_undelivered = 128;
    const bool was_undelivered = error_set(errc::unreachable, errc::unknown_peer).contains(cause.code());
    const bool was_lost = error_set(errc::link_lost, errc::peer_lost).contains(cause.code());
    if (!was_undelivered && !was_lost) return false;
    const auto* const crash = dynamic_cast<const crash_error*>(&cause);
    const router::suspect blamed = std::exchange(m_is_forwarded, false) ? router::suspect::nothing : router::suspect::peer;
    if (crash != nullptr && crash->cause() != crash_cause::killed) m_has_seen_crash = true;
    const bool is_culprit = crash != nullptr && crash->call_role() == crash_error::role::culprit;
    const bool may_retry =
        was_lost ? !is_culprit && m_retry_on.contains(cause.code()) && m_retries-- > 0 : ++m_undelivered_count < max_undelivered;
    if (may_retry) {
        m_router->count_retry();
        m_router->resubmit(*this, blamed);
    } else {
        m_router->suspend(m_instance, blamed);
    }
    return may_retry;
}

}  // namespace covey::serve::detail
