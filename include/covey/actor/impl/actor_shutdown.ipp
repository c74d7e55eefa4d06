// One peer's part in finishing the actors at the end of a job.
#pragma once

#include <covey/actor/detail/actor_home.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/actors.hpp>
#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/records.hpp>

#include <memory>
#include <string>
#include <utility>

namespace covey::detail {

/// `name` is empty for an actor without one.
inline task<void> stop_at_job_end(std::shared_ptr<actor_state> actor, std::string name, pending_stop pending) {
    static_cast<void>(pending);
    call_service& calls = calls_of(co_await get_context());
    const std::type_info& type = actor->type();
    try {
        if (name.empty()) {
            co_await stop_here(std::move(actor));
        } else {
            static_cast<void>(co_await end_held(std::move(name), 0));
        }
    } catch (...) {
        note_failed_stop(&calls, type);
    }
}

inline shutdown_report apply_to_actor(call_service& calls, const shutdown_step& step, const std::shared_ptr<actor_state>& actor,
                                      const std::string& name) {
    if (step.discards) actor->discard_messages();
    if (actor->awaits_stop() && step.stop_class == actor->type().name() && actor->created_at() >= step.stop_since) {
        actor->set_stopping();
        calls.run_detached(stop_at_job_end(actor, name, pending_stop(actors_of(calls))), actor_context(calls));
    }
    shutdown_report state;
    state.running = actor->is_busy() ? 1 : 0;
    state.queued = actor->backlog();
    state.early = actor->early_messages();
    if (actor->awaits_stop()) {
        state.unstopped = 1;
        state.newest_time = actor->created_at();
        state.newest_class = actor->type().name();
    }
    return state;
}

COVEY_INLINE shutdown_report apply_shutdown_step(call_service& calls, const shutdown_step& step) {
    actors& local = *actors_of(calls);
    const names& named = *names::of(calls);
    if (!local.is_job_ending()) {
        for (const std::shared_ptr<actor_state>& each : local.all()) each->mark_early_messages();
    }
    local.begin_job_end();
    shutdown_report report;
    for (const std::shared_ptr<actor_state>& each : local.all()) {
        if (!each->has_name()) report.add(apply_to_actor(calls, step, each, {}));
    }
    for (const std::shared_ptr<named_actor>& each : named.all_here()) {
        const std::shared_ptr<const name_record> record = each->record();
        if (each->is_over() || (step.has_survivors && record->plan.restarts != 0)) continue;
        if (const std::shared_ptr<actor_state> instance = each->instance()) {
            report.add(apply_to_actor(calls, step, instance, record->name));
        } else {
            ++report.starting;
        }
    }
    report.stopping = local.pending_stops();
    return report;
}

}  // namespace covey::detail
