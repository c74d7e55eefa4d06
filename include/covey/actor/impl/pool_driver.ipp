#pragma once

#include <covey/actor/detail/actors.hpp>
#include <covey/actor/detail/pool_driver.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/crash.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/mesh/view.hpp>
#include <covey/task/on.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <utility>

namespace covey::detail {

COVEY_INLINE pool_driver::ticket::ticket(std::shared_ptr<pool_driver> pool) : m_pool(std::move(pool)) {
    const std::lock_guard lock(m_pool->m_mutex);
    m_ids.request = m_pool->m_policy.enqueue();
    m_pool->m_waiting.emplace(m_ids.request, this);
    m_pool->dispatch();
}

COVEY_INLINE pool_driver::ticket::~ticket() {
    const std::lock_guard lock(m_pool->m_mutex);
    m_pool->m_waiting.erase(m_ids.request);
    m_pool->m_policy.cancel(m_ids.request);
    m_pool->m_policy.release(m_ids.instance);
    m_pool->dispatch();
}

COVEY_INLINE std::size_t pool_driver::visit_instances(function_ref<void(const actor_state*, object_id)> visit) const {
    const std::lock_guard lock(m_mutex);
    for (const auto& [number, each] : m_instances) {
        if (!m_policy.is_ready(number)) continue;
        const actor_handle& handle = each.actor->untyped();
        if (handle.named == nullptr) visit(handle.local.get(), handle.remote != nullptr ? id_of(*handle.remote) : object_id{});
    }
    return m_policy.max_instances();
}

COVEY_INLINE task<void> pool_driver::ticket::wait() {
    const task_context& caller = co_await get_context();
    if (m_decided.is_set() || caller.peer == nullptr) {
        co_await m_decided.wait();
    } else {
        const wait_subject subject{.is = wait_subject::kind::pool, .pool = m_pool.get()};
        co_await wait_unless_deadlocked(&actors_of(calls_of(caller))->waits(), as_task(m_decided.wait()), subject);
    }
    if (m_actor != nullptr) co_return;
    const std::lock_guard lock(m_pool->m_mutex);
    m_pool->throw_unavailable();
}

COVEY_INLINE void pool_driver::ticket::on_lost() {
    const std::lock_guard lock(m_pool->m_mutex);
    const auto failed = m_pool->m_instances.find(m_ids.instance);
    if (failed != m_pool->m_instances.end()) m_pool->note_loss(failed->second);
    m_pool->retire(m_ids.instance);
}

COVEY_INLINE std::shared_ptr<call_keeper> pool_driver::ticket::keeper(std::shared_ptr<ticket> self) {
    struct holder : call_keeper {
        explicit holder(std::shared_ptr<ticket> held) noexcept : call_keeper(nullptr), request(std::move(held)) {}
        holder(const holder&) = delete;
        holder& operator=(const holder&) = delete;
        ~holder() {
            if (was_lost) static_cast<void>(caught([this] { request->on_lost(); }));
        }
        std::shared_ptr<ticket> request;
    };
    return std::make_shared<holder>(std::move(self));
}

COVEY_INLINE bool pool_driver::ticket::on_error(const error& failure, const call_options& options, int attempt) {
    constexpr int max_attempts_without_running = 16;
    const bool was_absent = error_set(errc::actor_lost, errc::unreachable, errc::unknown_peer).contains(failure.code());
    const bool was_lost = error_set(errc::link_lost, errc::peer_lost).contains(failure.code());
    if (was_absent || was_lost) on_lost();
    const auto* const crash = dynamic_cast<const crash_error*>(&failure);
    if (crash != nullptr && crash->call_role() == crash_error::role::culprit && attempt > 1) return false;
    if (was_absent) return attempt < max_attempts_without_running;
    const int retries = options.retries >= 0 ? options.retries : options.idempotent ? 3 : 0;
    return was_lost && !options.at_most_once && options.retry_on.contains(failure.code()) && attempt <= retries;
}

COVEY_INLINE pool_driver::pool_driver(const actor_pool_options& options, factory make, hooks callbacks)
    : m_make(std::move(make)), m_hooks(std::move(callbacks)), m_policy(options) {
    call_options needs;
    copy_needs(options, needs);
    m_request = spread_request_of(needs);
}

COVEY_INLINE void pool_driver::retire(pool_policy::id instance) {
    const auto at = m_instances.find(instance);
    if (at == m_instances.end()) return;
    m_policy.on_lost(instance);
    at->second.retired.set();
    m_changed.set();
}

COVEY_INLINE void pool_driver::note_loss(instance_state& state) {
    if (std::exchange(state.is_lost, true)) return;
    m_last_failed = state.target;
    m_lost.push_back(state.target);
}

COVEY_INLINE void pool_driver::dispatch() noexcept {
    while (const std::optional<pool_policy::assignment> next = m_policy.assign()) {
        ticket& request = *m_waiting.extract(next->request).mapped();
        request.m_ids = *next;
        if (next->instance != 0) request.m_actor = m_instances.at(next->instance).actor;
        request.m_decided.set();
    }
    if (m_policy.should_scale()) m_changed.set();
}

COVEY_INLINE void pool_driver::throw_unavailable() const {
    if (!m_policy.is_closed() && m_exception) m_exception->rethrow();
    if (!m_policy.is_closed() && m_error) throw error(*m_error);
    throw error(errc::shut_down, "the actor pool has been stopped");
}

COVEY_INLINE void pool_driver::close() noexcept {
    const std::lock_guard lock(m_mutex);
    m_policy.close();
    dispatch();
    m_started.set();
    m_changed.set();
}

COVEY_INLINE void pool_driver::resize(std::uint32_t min_instances, std::uint32_t max_instances) {
    const std::lock_guard lock(m_mutex);
    m_policy.resize(min_instances, max_instances);
    m_changed.set();
}

COVEY_INLINE bool pool_driver::can_answer() const {
    const std::lock_guard lock(m_mutex);
    return m_policy.can_answer();
}

COVEY_INLINE actor_pool_statistics pool_driver::statistics() const {
    const std::lock_guard lock(m_mutex);
    return m_policy.statistics();
}

COVEY_INLINE std::vector<std::shared_ptr<const pooled_actor>> pool_driver::ready_instances() const {
    std::vector<std::shared_ptr<const pooled_actor>> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& [number, each] : m_instances) {
        if (m_policy.is_ready(number)) all.push_back(each.actor);
    }
    return all;
}

COVEY_INLINE std::vector<pool_policy::id> pool_driver::ready_ids() const {
    std::vector<pool_policy::id> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& [number, each] : m_instances) {
        if (m_policy.is_ready(number)) all.push_back(number);
    }
    return all;
}

COVEY_INLINE std::optional<error> pool_driver::failure() const {
    const std::lock_guard lock(m_mutex);
    if (!m_policy.is_failing()) return std::nullopt;
    return m_exception
               ? error(errc::actor_lost, concat({m_exception->type, ": ", message_of_record(m_exception->record)}), m_exception->peer)
               : m_error;
}

COVEY_INLINE pool_policy::id pool_driver::adopt(std::shared_ptr<const pooled_actor> instance) {
    const std::lock_guard lock(m_mutex);
    const pool_policy::id number = m_policy.adopt();
    m_instances[number].target = instance->where();
    m_instances[number].actor = std::move(instance);
    return number;
}

COVEY_INLINE void pool_driver::detach() noexcept {
    m_is_detached = true;
    close();
}

COVEY_INLINE void pool_driver::set_load(std::size_t total, const std::map<pool_policy::id, std::size_t>& running) {
    const std::lock_guard lock(m_mutex);
    m_policy.set_load(total, running);
    dispatch();
}

COVEY_INLINE void pool_driver::replace(pool_policy::id instance) {
    const std::lock_guard lock(m_mutex);
    if (m_policy.replace(instance)) m_changed.set();
}

COVEY_INLINE void pool_driver::reset() {
    const std::lock_guard lock(m_mutex);
    m_policy.reset();
    m_changed.set();
}

COVEY_INLINE void pool_driver::remove(pool_policy::id instance) {
    const std::lock_guard lock(m_mutex);
    retire(instance);
}

COVEY_INLINE void pool_driver::launch(std::shared_ptr<pool_driver> self, const task_context& owner) {
    call_service& calls = calls_of(owner);
    task_context background = calls.services().control_context();
    background.job = owner.job;
    {
        const std::lock_guard lock(self->m_mutex);
        for (auto& [number, adopted] : self->m_instances) calls.run_detached(run_instance(self, number, &adopted), background);
    }
    calls.run_detached(run(std::move(self)), background);
}

COVEY_INLINE task<std::shared_ptr<pool_driver>> pool_driver::start(std::shared_ptr<pool_driver> self) {
    const task_context& caller = co_await get_context();
    const std::shared_ptr<pool_driver> handle(self.get(), [self](pool_driver*) { self->close(); });
    launch(self, caller);
    co_await self->m_started.wait();
    {
        const std::lock_guard lock(self->m_mutex);
        if (self->m_policy.is_closed() || self->m_has_failed_to_start) self->throw_unavailable();
    }
    co_return handle;
}

COVEY_INLINE task<void> pool_driver::stop(std::shared_ptr<pool_driver> self) {
    self->close();
    co_await self->m_ended.wait();
}

COVEY_INLINE task<void> pool_driver::run(std::shared_ptr<pool_driver> self) {
    const task_context& here = co_await get_context();
    call_service& calls = calls_of(here);
    task_context background = calls.services().control_context();
    background.job = here.job;
    try {
        for (;;) {
            pool_policy::decisions decided;
            {
                const std::lock_guard lock(self->m_mutex);
                pool_policy& policy = self->m_policy;
                if (policy.is_closed() && self->m_instances.empty()) break;
                if (!self->m_started.is_set() && (policy.has_min_instances() || policy.is_failing())) {
                    self->m_has_failed_to_start = !policy.has_min_instances();
                    self->m_started.set();
                }
                decided = policy.scale(calls.env().now());
                for (const pool_policy::id each : decided.start)
                    calls.run_detached(run_instance(self, each, &self->m_instances[each]), background);
                for (const pool_policy::id each : decided.stop) self->m_instances.at(each).retired.set();
                self->dispatch();
                self->m_changed.reset();
            }
            if (self->m_hooks.on_change) self->m_hooks.on_change();
            if (decided.next == never) {
                co_await self->m_changed.wait();
            } else {
                co_await when_any(self->m_changed.wait(), schedule_at(decided.next));
            }
        }
    } catch (...) {
        self->close();  // the peer is closing, or out of memory
    }
    self->m_ended.set();
}

/// Prefers the healthy peer with the fewest of this pool's instances per thread. Returns no peer if none suits.
COVEY_INLINE peer_id pool_driver::choose_peer(call_service& calls, const resource_request& request, const std::vector<peer_id>& absent,
                                              instance_state& state) {
    const std::shared_ptr<const mesh::view> view = calls.members();
    const std::lock_guard lock(m_mutex);
    state.target = {};
    std::map<peer_id, double> hosted;
    for (const auto& [number, each] : m_instances) ++hosted[each.target];
    std::tuple<bool, double, std::uint64_t> best;
    for (const member& m : view->members) {
        if (!call_service::is_in_reach(m, {}) || !request.suits(m) || calls.records().crashes.find(m.id())) continue;
        if (std::ranges::find(absent, m.id()) != absent.end()) continue;
        const bool is_doubtful = m.state() != member_state::alive || m.id() == m_last_failed;
        const std::tuple rank(is_doubtful, (hosted[m.id()] + 1) / m.threads(), calls.env().random());
        if (state.target && best <= rank) continue;
        best = rank;
        state.target = m.id();
    }
    return state.target;
}

COVEY_INLINE void pool_driver::on_loading(pool_policy::id number) {
    const std::lock_guard lock(m_mutex);
    m_policy.on_loading(number);
}

/// After a crash no instance starts in the main process. After any other loss, the replacement does so only for lack of a worker.
COVEY_INLINE task<std::shared_ptr<const pooled_actor>> pool_driver::spawn(pool_policy::id number, instance_state* state) {
    call_service& calls = calls_of(co_await get_context());
    const crash_log& crashes = calls.records().crashes;
    resource_request request;
    if (m_request != nullptr) request = *m_request;
    bool needs_worker = crashes.is_isolated;
    {
        const std::lock_guard lock(m_mutex);
        for (const peer_id each : m_lost) {
            const std::optional<crash_log::crash> crash = crashes.find(each);
            if (crash && crash->report.cause != crash_cause::killed) m_has_crashed = true;
        }
        needs_worker = needs_worker || m_has_crashed;
        const bool is_replacement = !m_lost.empty();
        if (is_replacement) m_lost.pop_back();
        // The resources of the remaining workers may all be in use.
        const bool may_find_worker = m_request == nullptr || crashes.expects_replacement(request, calls.env().now());
        request.avoids_main = needs_worker || (is_replacement && may_find_worker);
    }
    co_await calls.wait_for_member(&request);
    // A dead peer stays a member for a while. It must not use up the failures after which the pool gives up.
    std::vector<peer_id> absent;
    for (const bool prefers_worker = request.avoids_main;;) {
        call_options options{.retries = 0};
        if (m_request == nullptr) {
            request.avoids_main = prefers_worker;
            options.target = choose_peer(calls, request, absent, *state);
            request.avoids_main = needs_worker;
            if (!options.target) options.target = choose_peer(calls, request, absent, *state);
        }
        if (options.target) on_loading(number);
        task<std::shared_ptr<const pooled_actor>> spawning = m_make(options, copy_of(options.target ? nullptr : &request));
        try {
            co_return co_await std::move(spawning);
        } catch (const error& e) {
            const bool was_absent = error_set(errc::unreachable, errc::unknown_peer).contains(e.code());
            if (!was_absent || !options.target || e.peer() != options.target) throw;
            absent.push_back(options.target);
        }
    }
}

COVEY_INLINE task<void> pool_driver::start_and_watch(pool_policy::id number, instance_state* state) {
    if (state->actor == nullptr) {
        const std::shared_ptr<const pooled_actor> started = co_await spawn(number, state);
        on_loading(number);
        if (m_hooks.prepare) co_await m_hooks.prepare(number, *started);
        const std::lock_guard lock(m_mutex);
        state->actor = started;
        state->target = started->where();
        m_last_failed = {};
        m_policy.on_started(number);
        dispatch();
        m_changed.set();
    }
    const actor_end end = co_await state->actor->terminated();
    const task_context& here = co_await get_context();
    if (actors_of(calls_of(here))->is_job_ending()) co_await state->retired.wait();  // the job has stopped it: start no replacement
    const std::lock_guard lock(m_mutex);
    state->has_ended = end.why != actor_end::reason::unreachable;
    note_loss(*state);
}

COVEY_INLINE task<void> pool_driver::stop_on_return(std::shared_ptr<pool_driver> self, std::shared_ptr<const pooled_actor> instance) {
    constexpr std::uint64_t max_watched = 256;  // older ones end with their last handle
    call_service& calls = calls_of(co_await get_context());
    const std::uint64_t number = ++self->m_abandoned;
    const std::weak_ptr<pool_driver> pool = std::exchange(self, nullptr);
    const time_point limit = after(calls.env().now(), std::chrono::hours(24));
    for (;;) {
        co_await schedule_after(std::chrono::milliseconds(500));
        self = pool.lock();
        if (self == nullptr || self->m_is_detached || self->m_abandoned - number >= max_watched) co_return;
        self = nullptr;
        if (calls.is_closed() || calls.env().now() >= limit) co_return;
        if (calls.members()->find(instance->where()) == nullptr) continue;
        try {
            co_await instance->stop();
            co_return;
        } catch (const error&) {
            // Its peer is not reachable yet.
        }
    }
}

COVEY_INLINE task<void> pool_driver::run_instance(std::shared_ptr<pool_driver> self, pool_policy::id number, instance_state* state) {
    call_service& calls = calls_of(co_await get_context());
    std::optional<error> failure;
    std::optional<captured_error> exception;
    try {
        const auto first = co_await when_any(self->start_and_watch(number, state), state->retired.wait());
        if (first.index() == 1 && state->actor != nullptr && !self->m_is_detached) {
            task<void> stopping = state->actor->stop();
            if (state->actor->where() == calls.self()) stopping = starts_on(*calls.root_context().scheduler, std::move(stopping));
            co_await std::move(stopping);
            state->has_ended = true;
        }
    } catch (const error& e) {
        failure = e;
    } catch (const stopped&) {
        // The peer is closing.
    } catch (...) {
        exception = captured_error::current(calls.self());
    }
    const std::shared_ptr<const pooled_actor> ended = state->actor;  // destroyed without the mutex
    if (ended != nullptr && !state->has_ended && ended->where() != calls.self() && !self->m_is_detached && !calls.is_closed())
        calls.services().spawn_control(stop_on_return(self, ended));
    const bool has_failed = ended == nullptr && (failure || exception);
    if (has_failed)
        calls.env().log(log_level::warning, concat({"an actor pool could not start an instance: ",
                                                    failure ? failure->what() : message_of_record(exception->record)}));
    if (self->m_hooks.on_ended) self->m_hooks.on_ended(number, !state->retired.is_set());
    const std::lock_guard lock(self->m_mutex);
    if (failure && error_set(errc::link_lost, errc::peer_lost).contains(failure->code())) {
        if (!state->target) state->target = failure->peer();
        self->note_loss(*state);
    }
    if (has_failed) {
        self->m_error = failure;
        self->m_exception = exception;
        self->m_last_failed = state->target;
    }
    self->m_instances.erase(number);
    self->m_policy.on_ended(number, calls.env().now());
    self->dispatch();
    self->m_changed.set();
}

}  // namespace covey::detail
