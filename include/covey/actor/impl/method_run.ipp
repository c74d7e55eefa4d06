#pragma once

#include <covey/actor/detail/method.hpp>
#include <covey/actor/detail/method_run.hpp>

#include <optional>
#include <utility>

namespace covey::detail {

COVEY_INLINE task<void> run_in_turn(actor_state* actor, void* instance, method_run* run, const actor_turn* outer, peer_id caller,
                                    bool is_local) {
    const bool has_turn = !run->traits().is_concurrent;
    const task_context& around = co_await get_context();
    const actor_turn turn{.outer = outer,
                          .actor = actor,
                          .number = has_turn ? actor->begin_turn() : 0,
                          .before = nullptr,
                          .caller = &around,
                          .method = run->traits().name};
    task_context inner = around;
    inner.turn = has_turn ? &turn : outer;
    context about(caller, actor->home().self(), inner);
    actor->show_resources(about);
    const std::optional<core_loan> loan = actor->nest_calls(inner);
    const listed_turn listed(*actor, turn, inner);
    try {
        untyped_task running = run->start(instance, about);
        co_await running.under(inner);
        run->finish();
    } catch (...) {
        rethrow_from_method(actor->home().self(), is_local);
    }
}

/// `saved` is null if nobody will ask for the result again.
inline task<void> run_named_method(method_run* run, void* instance, context* about, encoded_value* saved, bool* has_run) {
    untyped_task running = run->start(instance, *about);
    if (running) {
        co_await std::move(running);
        run->finish();
    }
    *has_run = true;
    if (saved == nullptr) co_return;
    const writing_handles inner;
    run->save(saved->bytes);
    saved->inner = inner.written();
}

/// Runs the method once, however often the call arrives.
inline task<void> serve_named_call(peer_id caller, actor_call* call, method_run* run) {
    const method_traits& traits = run->traits();
    method_kind kind = method_kind::changes;
    if (traits.is_const) kind = traits.is_concurrent ? method_kind::reads_beside : method_kind::is_const;
    bool has_run = false;
    const auto start = [&](void* instance, context& about, encoded_value* saved) {
        return run_named_method(run, instance, &about, saved, &has_run);
    };
    const method_outcome earlier = co_await call->deliver(caller, *traits.actor_type, kind, named_method(start));
    if (has_run) co_return;
    const reading_handles inner(nullptr);
    run->load(as_bytes_view(earlier.bytes));
}

/// Runs a method that is no coroutine, once the call has reached the front of the actor's queue.
inline void serve_plain_method(context& about, actor_call& call, method_run& run) {
    actor_state& actor = call.begin(*run.traits().actor_type);
    const method_access access(actor, call.has_own_turn(), run.traits());
    actor.show_resources(about);
    try {
        static_cast<void>(run.start(access.instance(), about));
    } catch (...) {
        rethrow_from_method(actor.home().self(), false);
    }
}

inline task<void> serve_queued_call(context* about, actor_call* call, method_run* run, bool is_coroutine) {
    if (call->has_to_wait()) co_await call->wait();
    if (!is_coroutine) co_return serve_plain_method(*about, *call, *run);
    actor_state& actor = call->begin(*run->traits().actor_type);
    const method_access access(actor, call->has_own_turn(), run->traits());
    const actor_turn before = call->before();
    co_await run_in_turn(&actor, access.instance(), run, &before, about->caller(), false);
}

COVEY_INLINE task<void> serve_actor_call(context& about, actor_call& call, method_run& run, bool is_coroutine) {
    call.set_method(run.traits().name);
    if (call.is_named()) return serve_named_call(about.caller(), &call, &run);
    if (is_coroutine || call.has_to_wait()) return serve_queued_call(&about, &call, &run, is_coroutine);
    serve_plain_method(about, call, run);
    return {};
}

}  // namespace covey::detail
