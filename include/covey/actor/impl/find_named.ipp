#pragma once

#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/names.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/detail/subscription.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <chrono>

namespace covey::detail {

/// Runs at the holder. Returns false if the actor is being ended because its creation was cancelled.
inline task<bool> mark_actor_found(std::string name, std::uint64_t id) {
    const std::shared_ptr<named_actor> here = names::of(calls_of(co_await get_context()))->find_here(name);
    co_return here == nullptr || !here->record()->identity.answers_to(id) || here->mark_found();
}

inline task<bool> confirm_found(std::string name, name_answer said) {
    const call_options soon = on(said.held.holder, {.deadline = std::chrono::seconds(1)});
    try {
        co_return co_await remote(soon, control_fn<mark_actor_found>(), name, said.identity.id);
    } catch (const error&) {
        co_return true;  // the handle follows the actor if it restarts
    }
}

COVEY_INLINE task<std::shared_ptr<named_handle>> find_named(std::string name) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<names> all = names::of(calls);
    const time_point limit = after(calls.env().now(), named_handle::patience);
    for (int attempt = 1;; ++attempt) {
        const name_answer said = co_await names::locate(all, name);
        if (said.is == name_answer::state::held) {
            const bool stays = co_await confirm_found(name, said);
            if (stays) co_return all->handle_of(name, said.held.holder, actor_maker::is_virtual(name) ? 0 : said.identity.id);
        }
        const bool is_none = said.has_ended() || (said.is == name_answer::state::unknown && said.is_settled);
        if (is_none || calls.env().now() >= limit) co_return nullptr;
        co_await schedule_after(retry_pause(std::min(attempt, 4), calls.env().random()));
    }
}

COVEY_INLINE task<std::shared_ptr<named_handle>> get_virtual(const actor_maker& how, std::string key) {
    constexpr std::size_t key_most = 160;
    if (key.size() > key_most) throw error(errc::bad_argument, "get_actor: a key has at most 160 bytes");
    call_service& calls = calls_of(co_await get_context());
    co_return names::of(calls)->handle_of(how.virtual_name(key));
}

COVEY_INLINE task<std::vector<name_info>> tell_names() {
    constexpr std::size_t names_most = 10'000;
    std::vector<name_info> all;
    const auto hosted = names::of(calls_of(co_await get_context()))->all_here();
    for (const std::shared_ptr<named_actor>& each : hosted) {
        if (all.size() == names_most) break;
        const std::shared_ptr<const name_record> r = each->record();
        all.push_back({r->name, each->type_name(), r->starts, r->plan.replicas, r->keepers});
    }
    std::sort(all.begin(), all.end(), [](const name_info& a, const name_info& b) { return a.name < b.name; });
    co_return all;
}

}  // namespace covey::detail

namespace covey {

COVEY_INLINE task<std::vector<name_info>> names_at(peer_id id) {
    return remote(on(id, {.deadline = std::chrono::seconds(5)}), control_fn<detail::tell_names>());
}

COVEY_INLINE stream<name_event> name_events() {
    const task_context* const running = detail::running_context();
    if (running == nullptr) throw error(errc::no_peer, "name_events() must be called from a coroutine running on a peer");
    const std::shared_ptr<detail::names>& all = detail::names::of(detail::calls_of(*running));
    return detail::subscription(detail::names::follow(all, all->log().end()));
}

}  // namespace covey
