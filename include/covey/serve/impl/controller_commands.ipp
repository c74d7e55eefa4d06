// How the controller answers routers and handles.
#pragma once

#include <covey/serve/detail/controller.hpp>
#include <covey/task/when_any.hpp>

namespace covey::serve::detail {

COVEY_INLINE task<answer> controller::receive(std::string name, std::uint64_t id, command what) {
    service_host& host = service_host::of(co_await get_context());
    const std::shared_ptr<controller> self = host.get<directory<std::string, controller>>()->find(name);
    answer out;
    if (self == nullptr || self->m_closed.is_set()) co_return out;
    if (self->m_id == id) {
        task<void> handling = std::visit([&](auto& each) { return self->handle(std::move(each), &out); }, what);
        if ((co_await when_any(std::move(handling), self->m_closed.wait())).index() == 1) co_return out;
    } else {
        out.failed = was_stopped(name);
    }
    out.controller = host.calls().self();
    co_return out;
}

COVEY_INLINE task<void> controller::wait_until(unique_function<bool()> condition) {
    for (;;) {
        std::shared_ptr<event> round;
        {
            const std::lock_guard lock(m_mutex);
            if (condition()) break;
            round = m_next_round;
        }
        co_await round->wait();
    }
}

COVEY_INLINE task<void> controller::wait_until_saved() {
    const std::lock_guard lock(m_mutex);
    return wait_until([this, revision = m_revision] { return m_saved_revision >= revision; });
}

COVEY_INLINE task<void> controller::handle(commands::watch known, answer* out) {
    return wait_until([this, known, out] {
        if (m_routes.epoch == known.epoch) return false;
        out->routes = m_routes;
        return true;
    });
}

COVEY_INLINE task<void> controller::handle(commands::report load, answer*) {
    // A router with requests reports again, unless its peer is lost. One without may not.
    const duration lifetime = std::chrono::milliseconds(load.queued + load.in_flight != 0 ? 5000 : 200);
    const std::lock_guard lock(m_mutex);
    const bool was_idle = m_routers.empty();
    router_load& entry = m_routers[load.router];
    entry.last = std::move(load);
    entry.expires = after(now(), lifetime);
    if (was_idle) m_changed.set();
    if (entry.last.queued != 0) apply_load();
    co_return;
}

COVEY_INLINE deployment_status controller::status() const {
    const actor_pool_statistics counts = m_pool->statistics();
    deployment_status all{m_state.committed.number, counts.starting, counts.ready, counts.stopping, 0, 0};
    for (const auto& [peer, each] : m_routers) {
        all.in_flight += each.last.in_flight;
        all.queued += each.last.queued;
    }
    return all;
}

COVEY_INLINE task<void> controller::handle(commands::status query, answer* out) {
    if (query.waits_for_min) {
        task<void> starting = wait_until([this, out] {
            if (m_routes.instances.size() >= m_state.config->min_instances) return true;
            out->failed = m_routes.unavailable;
            return out->failed.has_value();
        });
        co_await std::move(starting);
        co_await wait_until_saved();
    }
    const std::lock_guard lock(m_mutex);
    out->status = status();
}

COVEY_INLINE task<void> controller::handle(commands::resize limits, answer* out) {
    try {
        const std::lock_guard lock(m_mutex);
        m_state.config.resize(limits.min_instances, limits.max_instances);
        apply_load();
        m_pool->resize(limits.min_instances, limits.max_instances);
        mark_unsaved();
    } catch (const error& e) {
        out->failed = failure_of(m_name, "", e);
    }
    co_await wait_until_saved();
}

COVEY_INLINE task<void> controller::handle(commands::stop, answer*) {
    const std::lock_guard lock(m_mutex);
    if (!std::exchange(m_state.is_stopping, true)) {
        mark_unsaved();
        m_changed.set();
        m_host->spawn_control(finish_stop(shared_from_this()));
    }
    // When this controller closes, the caller asks again, and finds a successor or a free name.
    return wait_until([] { return false; });
}

COVEY_INLINE task<void> controller::handle(version wanted, answer* out) {
    auto mine = std::make_shared<update>();
    mine->command_id = wanted.number;
    mine->wanted = std::move(wanted);
    task<void> beginning = wait_until([this, &mine] {
        if (m_update != nullptr && m_update->command_id == mine->command_id) {
            mine = m_update;
            return true;
        }
        if (m_rollout.is_updating()) return false;
        m_update = mine;
        m_update->wanted.number = ++m_state.last_version;
        m_rollout.begin(now());
        m_pool->reset();
        return true;
    });
    co_await std::move(beginning);
    // A rollback is awaited too, unless the old version fails as well or another update has begun.
    task<void> settling =
        wait_until([this, &mine] { return mine->has_ended && (!has_outdated() || m_routes.unavailable || m_update != mine); });
    co_await std::move(settling);
    co_await wait_until_saved();
    if (!mine->has_failed) co_return;
    const std::string cause = mine->cause.empty() ? "no new instance started in time; check the resources" : mine->cause;
    out->failed = failure{errc::actor_lost, message(m_name, "the update was rolled back: " + cause)};
}

}  // namespace covey::serve::detail
