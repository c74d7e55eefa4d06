#pragma once

#include <covey/actor/names.hpp>
#include <covey/serve/detail/client.hpp>
#include <covey/serve/detail/controller.hpp>
#include <covey/task/scope.hpp>

#include <cstdlib>
#include <exception>
#include <utility>

namespace covey::serve::detail {

COVEY_INLINE task<answer> ask_controller(shared_ref to, peer_id hint, command what) {
    constexpr int max_attempts = 600;
    constexpr error_set transient(errc::unreachable, errc::unknown_peer, errc::link_lost, errc::peer_lost, errc::overloaded);
    answer refused;
    for (int attempt = 0; attempt < max_attempts; ++attempt) {
        try {
            if (attempt > 1) co_await schedule_after(std::chrono::milliseconds(100));
            if (attempt > 0) {
                const std::optional<actor<deployment_actor>> found = co_await covey::find<deployment_actor>(actor_name(to->name));
                if (!found) {
                    refused.failed = was_stopped(to->name);
                    co_return refused;
                }
                hint = found->where();
            }
            if (!hint) continue;
            answer said = co_await remote(on(hint), control_fn<&controller::receive>(), to->name, to->id, what);
            if (said.controller) co_return said;
        } catch (const error& e) {
            if (transient.contains(e.code())) continue;
            refused.failed = failure_of(to->name, "", e);
            co_return refused;
        } catch (const remote_error&) {
            // That peer is closing.
        }
    }
    refused.failed = failure{errc::unreachable, message(to->name, "its controller does not answer; check the network")};
    co_return refused;
}

COVEY_INLINE task<void> execute(shared_ref on, command what) {
    const service_host& host = service_host::of(co_await get_context());
    if (auto* const update = std::get_if<version>(&what)) update->number = host.calls().env().random();
    const answer said = co_await ask_controller(on, on->controller, std::move(what));
    if (said.failed) throw error(said.failed->code, said.failed->text);
}

COVEY_INLINE task<deployment_status> query_status(shared_ref of) {
    const answer said = co_await ask_controller(of, of->controller, commands::status());
    if (said.failed) throw error(said.failed->code, said.failed->text);
    co_return said.status;
}

COVEY_INLINE task<void> stop_deployment(shared_ref which) {
    const answer said = co_await ask_controller(which, which->controller, commands::stop());
    if (said.failed == was_stopped(which->name)) co_return;
    if (said.failed) throw error(said.failed->code, said.failed->text);
}

COVEY_INLINE task<shared_ref> create_deployment(settings config, const char* type, version first) {
    service_host& host = service_host::of(co_await get_context());
    const std::uint64_t id = host.calls().env().random() | 1U;
    if (config.name.empty()) config.name = "unnamed-" + std::to_string(id);
    // A new build of an app must show that it can load before it replaces a working one.
    const bool is_trial = config->min_instances == 0 && std::getenv("COVEY_APP_TRIAL") != nullptr;
    if (is_trial) config.resize(1, config->max_instances);
    const saved_deployment state{id, type, std::move(config), std::move(first), 1, {}};
    const std::string name = actor_name(state.config.name);
    const actor_options placement{
        .target = host.calls().self(), .name = name, .restarts = 1000, .replicas = 2, .warns_of_few_hosts = false};
    const actor<deployment_actor> store = co_await spawn_actor<deployment_actor>(placement);
    std::exception_ptr cause;
    try {
        const std::optional<failure> invalid = co_await store.call<&deployment_actor::save>(state);
        if (invalid) throw error(invalid->code, invalid->text);
        const auto described = co_await store.call<&deployment_actor::describe>();
        const auto created = std::make_shared<const deployment_ref>(described.first);
        co_await execute(created, commands::status{.waits_for_min = true});
        if (is_trial) co_await execute(created, commands::resize{0, state.config->max_instances});
        co_return created;
    } catch (...) {
        cause = std::current_exception();
    }
    // Frees the name even if the caller was cancelled. The instances end with their handles.
    scope cleanup(host.calls().root_context());
    cleanup.spawn(store.stop());
    co_await cleanup.join();
    std::rethrow_exception(cause);
}

COVEY_INLINE task<shared_ref> find_deployment(std::string name, const char* type) {
    const std::optional<actor<deployment_actor>> found = co_await covey::find<deployment_actor>(actor_name(name));
    if (!found) co_return nullptr;
    const auto described = co_await found->call<&deployment_actor::describe>();
    if (described.first.id == 0) co_return nullptr;
    if (described.second != type)
        throw error(errc::bad_argument, message(name, "it has another class; give find() the one that was deployed"));
    co_return std::make_shared<const deployment_ref>(described.first);
}

}  // namespace covey::serve::detail
