// The controller's background work: load, health, updates, the routing table and the saved state.
#pragma once

#include <covey/actor/names.hpp>
#include <covey/serve/detail/controller.hpp>
#include <covey/serve/detail/wait.hpp>
#include <covey/task/on.hpp>

#include <algorithm>

namespace covey::serve::detail {

inline constexpr const char* instances_metric = "covey_serve_instances";

/// One step of an update may wait for resources, drain an instance and start another.
inline duration step_timeout(const settings& config) noexcept {
    const time_point start(2 * rollout_policy::resource_wait);
    return after(after(start, config->drain_timeout), config->start_timeout).time_since_epoch();
}

COVEY_INLINE controller::controller(service_host& host, saved_deployment state)
    : m_host(&host),
      m_name(state.config.name),
      m_id(state.id),
      m_instance_count(instances_metric, "Instances that accept requests.", {{"deployment", m_name}}),
      m_state(std::move(state)),
      m_rollout(m_state.config->rollback_window, step_timeout(m_state.config)) {}

COVEY_INLINE void controller::start(const task_context& owner) {
    const std::weak_ptr<controller> weak = weak_from_this();
    pool::hooks hooks;
    hooks.prepare = [weak](pool::id number, actor<instance_actor> made) { return prepare(weak.lock(), number, std::move(made)); };
    hooks.on_ended = [weak](pool::id number, bool was_lost) {
        if (const auto self = weak.lock()) self->on_ended(number, was_lost);
    };
    hooks.on_change = [weak] {
        if (const auto self = weak.lock()) self->m_changed.set();
    };
    const std::lock_guard lock(m_mutex);
    m_pool.emplace(m_state.config.for_pool(), std::move(hooks));
    for (const saved_instance& each : m_state.instances) m_members[m_pool->adopt(each.handle)] = {each, true, now()};
    publish();
    if (m_state.is_stopping) m_pool->resize(0, 0);  // starts no instance
    m_pool->start(owner);
    m_host->get<directory<std::string, controller>>()->add(m_name, shared_from_this());
    m_host->spawn_control(run(shared_from_this()));
    if (m_state.is_stopping) m_host->spawn_control(finish_stop(shared_from_this()));
}

COVEY_INLINE void controller::close() noexcept {
    const std::lock_guard lock(m_mutex);
    m_closed.set();
    if (m_pool) m_pool->detach();
    metrics::remove(instances_metric, {{"deployment", m_name}});
}

COVEY_INLINE saved_deployment controller::current_state() {
    const std::lock_guard lock(m_mutex);
    return m_state;
}

COVEY_INLINE task<void> controller::run(std::shared_ptr<controller> self) {
    co_await when_any(self->m_closed.wait(), self->keep_reconciling(), self->keep_saving());
}

COVEY_INLINE task<void> controller::keep_reconciling() {
    for (;;) {
        duration period = std::chrono::milliseconds(100);
        {
            const std::lock_guard lock(m_mutex);
            if (m_closed.is_set()) break;
            m_changed.reset();
            if (!m_state.is_stopping) advance_rollout();
            apply_load();
            start_health_checks();
            publish();
            if (m_routers.empty() && !m_rollout.is_updating() && !has_outdated()) period = std::chrono::seconds(1);
            period = std::min(period, m_state.config->health_period);
            std::exchange(m_next_round, std::make_shared<event>())->set();
        }
        co_await wait_for(&m_changed, period);
    }
}

COVEY_INLINE std::vector<controller::pool::id> controller::ready() const {
    std::vector<pool::id> all = m_pool->ready();
    std::erase_if(all, [this](pool::id each) { return !m_members.contains(each); });
    return all;
}

COVEY_INLINE bool controller::has_outdated() const {
    const std::vector<pool::id> all = ready();
    return std::any_of(all.begin(), all.end(),
                       [this](pool::id each) { return m_members.at(each).saved.version_number != wanted_version().number; });
}

COVEY_INLINE bool controller::is_loading() const {
    return std::any_of(m_members.begin(), m_members.end(), [](const auto& each) { return !each.second.is_loaded; });
}

COVEY_INLINE void controller::apply_load() {
    std::erase_if(m_routers, [current = now()](const auto& each) { return each.second.expires <= current; });
    std::size_t total = 0;
    std::map<std::uint64_t, std::size_t> by_id;
    for (const auto& [peer, each] : m_routers) {
        total += each.last.queued + each.last.in_flight;
        for (const auto& [id, count] : each.last.running) by_id[id] += count;
    }
    std::map<pool::id, std::size_t> running;
    for (const auto& [number, each] : m_members) running[number] = by_id[each.saved.id];
    // Short requests fall between the samples, an update needs an instance to try, and a deployment that is not ready gets no requests.
    if (total == 0 && (!m_routers.empty() || m_rollout.is_updating() || m_needs_successor)) total = 1;
    if (!m_state.is_stopping) m_pool->set_load(total, running);
}

COVEY_INLINE void controller::advance_rollout() {
    rollout_policy::observation seen;
    pool::id outdated = 0;
    for (const pool::id each : ready()) {
        if (m_members.at(each).saved.version_number == wanted_version().number) {
            ++seen.current;
            continue;
        }
        ++seen.outdated;
        outdated = each;
    }
    const actor_pool_statistics counts = m_pool->statistics();
    seen.is_blocked = m_state.config.needs_resources() && counts.starting != 0 && counts.stopping == 0 && !is_loading();
    seen.expects_more = counts.starting != 0 && !seen.is_blocked;
    if (const std::optional<error> cause = m_pool->failure(); cause && m_rollout.is_updating()) {
        m_update->cause = cause->what();
        m_rollout.on_failure();
    }
    switch (m_rollout.step(seen, now())) {
        case rollout_policy::action::none: break;
        case rollout_policy::action::remove_outdated: m_pool->remove(outdated); break;
        case rollout_policy::action::commit:
            m_state.committed = std::exchange(m_update->wanted, {});
            m_update->has_ended = true;
            mark_unsaved();
            break;
        case rollout_policy::action::roll_back:
            m_update->wanted = {};
            m_update->has_ended = m_update->has_failed = true;
            m_pool->reset();
            break;
    }
    for (const pool::id each : ready()) {
        if (m_members.at(each).saved.version_number != wanted_version().number) m_pool->replace(each);
    }
}

COVEY_INLINE bool controller::can_answer(const routing_table& routes) {
    const bool is_empty = routes.instances.empty();
    const bool is_blocked = is_empty && m_pool->statistics().starting != 0 && !is_loading();
    m_blocked_since = is_blocked ? std::min(m_blocked_since, now()) : never;
    m_has_failed_to_start = is_empty && (m_has_failed_to_start || routes.unavailable);
    m_needs_successor = is_empty && m_needs_successor;
    return !is_empty || (m_state.config->min_instances == 0 && !m_has_failed_to_start && !m_needs_successor &&
                         now() < after(m_blocked_since, rollout_policy::resource_wait));
}

COVEY_INLINE void controller::publish() {
    routing_table routes{m_routes.epoch, m_state.config.max_requests(), {}, {}};
    std::vector<saved_instance> instances;
    for (const pool::id number : ready()) {
        if (m_state.is_stopping) break;
        const saved_instance& each = instances.emplace_back(m_members.at(number).saved);
        routes.instances.push_back({each.id, each.handle.where()});
    }
    if (const std::optional<error> cause = m_pool->failure()) routes.unavailable = failure_of(m_name, "cannot start an instance: ", *cause);
    if (m_state.is_stopping) routes.unavailable = was_stopped(m_name);
    routes.is_failing = !can_answer(routes);
    if (routes == m_routes) return;
    m_routes = std::move(routes);
    m_routes.epoch = m_host->calls().env().random() | 1U;
    m_instance_count.set(static_cast<double>(instances.size()));
    if (m_state.is_stopping) return;  // a successor must wait for the saved instances
    m_state.instances = std::move(instances);
    mark_unsaved();
}

COVEY_INLINE void controller::mark_unsaved() {
    ++m_revision;
    m_unsaved.set();
}

COVEY_INLINE task<void> controller::keep_saving() {
    std::optional<actor<deployment_actor>> store;
    for (;;) {
        co_await m_unsaved.wait();
        saved_deployment state;
        std::uint64_t revision = 0;
        {
            const std::lock_guard lock(m_mutex);
            m_unsaved.reset();
            state = m_state;
            revision = m_revision;
        }
        try {
            if (!store) store = co_await covey::find<deployment_actor>(actor_name(m_name));
            static_cast<void>(co_await store.value().call<&deployment_actor::save>(state));
            const std::lock_guard lock(m_mutex);
            m_saved_revision = revision;
            m_changed.set();
            continue;
        } catch (const std::exception&) {
            m_unsaved.set();  // until the actor answers, or ends and closes this controller
        }
        co_await schedule_after(std::chrono::seconds(1));
    }
}

COVEY_INLINE task<void> controller::stop_instances() {
    co_await wait_until_saved();
    co_await m_pool->stop();
}

COVEY_INLINE task<void> controller::finish_stop(std::shared_ptr<controller> self) {
    co_await when_any(self->m_closed.wait(), self->stop_instances());
    while (!self->m_closed.is_set()) {
        try {
            const std::optional<actor<deployment_actor>> store = co_await covey::find<deployment_actor>(actor_name(self->m_name));
            if (store && !self->m_closed.is_set()) co_await store->stop();
        } catch (const std::exception&) {
            // Retries until the actor ends or moves, which closes this controller.
        }
        co_await wait_for(&self->m_closed, std::chrono::seconds(1));
    }
}

COVEY_INLINE task<void> controller::prepare(std::shared_ptr<controller> self, pool::id number, actor<instance_actor> handle) {
    if (self == nullptr) throw stopped{};
    call_service& calls = self->m_host->calls();
    task<void> loading;
    {
        const std::lock_guard lock(self->m_mutex);
        const settings& config = self->m_state.config;
        const std::uint64_t id = calls.env().random() | 1U;
        self->m_members[number].saved = {id, self->wanted_version().number, handle};
        loading = handle.call_with<&instance_actor::load>({.deadline = config->start_timeout}, id, config, self->wanted_version());
    }
    if (handle.where() == calls.self()) loading = starts_on(*calls.root_context().scheduler, std::move(loading));
    try {
        co_await std::move(loading);
        const std::lock_guard lock(self->m_mutex);
        member& loaded = self->m_members.at(number);
        loaded.is_loaded = true;
        loaded.next_check = after(self->now(), self->m_state.config->health_period);
    } catch (const std::exception& e) {
        const std::lock_guard lock(self->m_mutex);
        self->on_failure(number, e);
        throw;
    }
}

/// Returns false for the loss of a link or peer, which the pool handles.
inline bool is_fault_of_instance(const std::exception& cause) noexcept {
    const auto* const own = dynamic_cast<const error*>(&cause);
    return own == nullptr || own->code() == errc::timed_out;
}

COVEY_INLINE void controller::on_failure(pool::id number, const std::exception& cause) {
    if (!m_rollout.is_updating() || m_members.at(number).saved.version_number != m_update->wanted.number) return;
    m_update->cause = cause.what();
    if (is_fault_of_instance(cause)) m_rollout.on_failure();
}

COVEY_INLINE void controller::on_ended(pool::id number, bool was_lost) {
    const std::lock_guard lock(m_mutex);
    const auto ended = m_members.extract(number);
    if (ended.empty() || !was_lost || !m_rollout.is_updating() || ended.mapped().saved.version_number != m_update->wanted.number) return;
    if (m_update->cause.empty()) m_update->cause = "new instances were lost with their peers";
    m_rollout.on_loss(ended.mapped().saved.handle.where());
}

inline task<void> run_health_check(std::uint64_t id) {
    const task_context& here = co_await get_context();
    const std::shared_ptr<instance> found = instance::find(here, id);
    if (found != nullptr) co_await found->check_health();
}

inline task<std::uint64_t> read_progress(std::uint64_t id) {
    const task_context& here = co_await get_context();
    const std::shared_ptr<instance> found = instance::find(here, id);
    co_return found != nullptr ? found->progress() : 0;
}

inline task<void> evict_instance(std::uint64_t id) {
    const task_context& here = co_await get_context();
    const std::shared_ptr<instance> found = instance::find(here, id);
    if (found != nullptr) found->evict();
}

inline task<void> evict_at(instance_address at, duration limit) {
    const call_options there{.deadline = limit, .target = at.peer};
    try {
        co_await remote(there, control_fn<evict_instance>(), at.id);
    } catch (const std::exception&) {
        // Its peer is gone. The instance closes when its actor stops.
    }
}

/// A check that times out behind requests does not count while those advance.
inline task<void> check_unless_busy(instance_address at, duration limit) {
    const call_options there{.deadline = limit, .target = at.peer};
    const std::uint64_t before = co_await remote(there, control_fn<read_progress>(), at.id);
    try {
        co_await remote(there, fn<run_health_check>, at.id);
        co_return;
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
    }
    const std::uint64_t since = co_await remote(there, control_fn<read_progress>(), at.id);
    if (since == before || since == instance::stuck_in_check)
        throw error(errc::timed_out, "no progress within health_timeout; raise it if one call takes longer");
}

COVEY_INLINE void controller::start_health_checks() {
    constexpr duration period_in_update = std::chrono::milliseconds(200);
    const time_point current = now();
    for (const pool::id number : ready()) {
        member& each = m_members.at(number);
        if (each.is_checking) continue;
        if (m_rollout.is_updating()) each.next_check = std::min(each.next_check, after(current, period_in_update));
        if (current < each.next_check) continue;
        each.is_checking = true;
        m_host->spawn_control(
            check_health(shared_from_this(), number, {each.saved.id, each.saved.handle.where()}, m_state.config->health_timeout));
    }
}

COVEY_INLINE task<void> controller::check_health(std::shared_ptr<controller> self, pool::id number, instance_address at, duration limit) {
    bool is_removed = false;
    try {
        co_await check_unless_busy(at, limit);
    } catch (const std::exception& e) {
        const std::lock_guard lock(self->m_mutex);
        if (self->m_members.contains(number) && is_fault_of_instance(e)) {
            self->m_host->calls().env().log(log_level::warning, message(self->m_name, "replacing an unhealthy instance: ") + e.what());
            self->on_failure(number, e);
            self->m_pool->remove(number);
            self->m_needs_successor = is_removed = true;
        }
    }
    if (is_removed) co_await evict_at(at, limit);
    const std::lock_guard lock(self->m_mutex);
    if (const auto checked = self->m_members.find(number); checked != self->m_members.end()) {
        checked->second.is_checking = false;
        checked->second.next_check = after(self->now(), self->m_state.config->health_period);
    }
}

COVEY_INLINE deployment_actor deployment_actor::restore(saved_deployment state) {
    deployment_actor restored;
    restored.m_state = std::move(state);
    return restored;
}

COVEY_INLINE task<void> deployment_actor::on_start() {
    if (m_state.id == 0 || m_controller != nullptr) co_return;
    const task_context& here = co_await get_context();
    const auto made = std::make_shared<controller>(service_host::of(here), m_state);
    m_controller = std::shared_ptr<controller>(made.get(), [made](controller*) { made->close(); });
    made->start(here);
}

COVEY_INLINE task<std::optional<failure>> deployment_actor::save(saved_deployment state) {
    if (m_state.id != 0 && m_state.id != state.id) co_return was_stopped(state.config.name);
    // After a partition the other side's controller may call too. Saving its handles would keep its instances and their resources.
    m_state = m_controller != nullptr ? m_controller->current_state() : std::move(state);
    try {
        co_await on_start();
    } catch (const error& e) {
        co_return failure_of(m_state.config.name, "", e);
    }
    co_return std::nullopt;
}

COVEY_INLINE std::pair<deployment_ref, std::string> deployment_actor::describe(context& about) const {
    const settings& config = m_state.config;
    return {{config.name, m_state.id, about.self(), config->max_concurrency, config.max_requests(), config->idempotent}, m_state.type};
}

}  // namespace covey::serve::detail
