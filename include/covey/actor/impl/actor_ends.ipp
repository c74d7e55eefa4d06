#pragma once

#include <covey/actor/detail/actor_ends.hpp>
#include <covey/actor/detail/actors.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/named_call.hpp>
#include <covey/actor/detail/named_handle.hpp>
#include <covey/actor/impl/end_waits.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <utility>

namespace covey::detail {

/// Returns whether a method may be waiting for the coroutine. The library's own watches of actors are part of no call.
inline bool is_part_of_call(const task_context& context) noexcept {
    for (stop_token token = context.stop; token.stop_possible(); token = stop_chain::parent_of(token)) {
        if (stop_chain::kind_of(token) == stop_kind::served) return true;
    }
    return context.turn != nullptr;
}

/// Awaits `waiting`, which lasts until the actor ends. Throws errc::deadlock_suspected if that is part of a cycle.
template <class T>
task<T> wait_for_end(task<T> waiting, awaited_end end) {
    const task_context& waiter = co_await get_context();
    if (waiter.peer == nullptr || calls_of(waiter).is_closed()) co_return co_await std::move(waiting);
    const std::shared_ptr<actors> home = actors_of(calls_of(waiter));  // it also keeps the remote call out of `peerd why`
    if (!is_part_of_call(waiter)) co_return co_await std::move(waiting);
    wait_source cancel(waiter.stop, wait_source::contender_of(waiter.stop));
    task_context inner = waiter;
    inner.stop = cancel.get_token();
    const listed_end listed(home->waits(), std::move(end), waiter, &cancel);
    try {
        co_return co_await with_context(waiting, inner);
    } catch (const stopped&) {
        if (const std::string cycle = listed.cycle(); !cycle.empty()) throw refusal(errc::deadlock_suspected, cycle);
        throw;
    }
}

// ---- without a name

inline task<void> serve_stop(std::uint64_t number) {
    const std::shared_ptr<actor_state> a = actors_of(calls_of(co_await get_context()))->find(number);
    if (a != nullptr) co_await stop_here(a);
}

COVEY_INLINE task<void> stop_there(std::shared_ptr<object_state> a) {
    if (a == nullptr) throw error(errc::bad_argument, "stop() on an empty actor handle");
    co_await remote(on(a->id().owner), fn<serve_stop>, a->id().number);
}

inline task<actor_end> local_end(std::shared_ptr<actor_state> a) {
    const std::shared_ptr<event> end = a->watch_end();
    co_await end->wait();
    actor_end how;
    if (all_at(a->home()).has_left()) how.why = actor_end::reason::left;
    co_return how;
}

COVEY_INLINE task<actor_end> terminated_here(std::shared_ptr<actor_state> a) {
    co_return co_await wait_for_end(local_end(a), {.local = a.get()});
}

inline task<actor_end> serve_terminated(std::uint64_t number) {
    const std::shared_ptr<actor_state> a = actors_of(calls_of(co_await get_context()))->find(number);
    if (a == nullptr) co_return actor_end{};
    co_return co_await local_end(a);
}

COVEY_INLINE task<actor_end> terminated_there(std::shared_ptr<object_state> a) {
    if (a == nullptr) throw error(errc::bad_argument, "terminated() on an empty actor handle");
    const peer_id home = a->id().owner;
    call_service& calls = calls_of(co_await get_context());
    for (int attempt = 1;; ++attempt) {
        actor_end how;
        bool is_answered = false;
        try {
            task<actor_end> waiting = wait_for_end<actor_end>(remote(on(home), fn<serve_terminated>, a->id().number),
                                                              {.node = {home, wait_node::kind::number, a->id().number, 0}});
            how = co_await std::move(waiting);
            is_answered = true;
        } catch (const error& e) {
            if (calls.is_closed() || e.code() == errc::deadlock_suspected) throw;
            how = {e.code() == errc::shut_down ? actor_end::reason::left : actor_end::reason::unreachable, e.what()};
        }
        if (is_answered || calls.members()->find(home) == nullptr) {
            if (how.why != actor_end::reason::stopped) calls.records().lost.note_reported(home);
            co_return how;
        }
        co_await schedule_after(retry_pause(std::min(attempt, 5), a->id().number));
    }
}

// ---- with a name

inline task<std::uint64_t> serve_news(std::string name, std::uint64_t seen) {
    const std::shared_ptr<named_actor> here = names::of(calls_of(co_await get_context()))->find_here(name);
    if (here == nullptr) co_return std::uint64_t{0};
    co_return co_await here->watch(seen);
}

inline task<void> serve_restart(std::string name, std::uint64_t id, std::string why) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<named_actor> here = names::of(calls)->find_here(name);
    if (here == nullptr) throw refusal(errc::actor_lost, concat({"the actor \"", name, "\" is not at this peer"}));
    if (!here->record()->identity.answers_to(id)) throw refusal(errc::name_taken, "another actor has the name now");
    // Once begun it does not stop half-way because nobody waits any more.
    task<void> restarting = here->restart(std::move(why));
    co_await with_context(restarting, calls.root_context());
}

COVEY_INLINE task<name_news> next_news(std::shared_ptr<named_handle> a, std::uint64_t seen) {
    call_service& calls = calls_of(co_await get_context());
    const auto ended = [](actor_end::reason how, const std::string& why) { return name_news{0, true, {how, why}}; };
    time_point replaced_since = never, unknown_since = never;
    for (int attempt = 1;; ++attempt) {
        const name_answer said = co_await names::locate(a->home(), a->name());
        if (said.is == name_answer::state::failed) co_return ended(actor_end::reason::failed, said.why);
        if (said.has_ended()) co_return ended(actor_end::reason::stopped, said.why);
        // Without restarts or replicas, the last record of a name can go with its peer. A virtual actor may not have started yet.
        const bool is_unknown = said.is == name_answer::state::unknown && said.is_settled && !actor_maker::is_virtual(a->name());
        unknown_since = is_unknown ? std::min(unknown_since, calls.env().now()) : never;
        if (is_unknown && after(unknown_since, std::chrono::seconds(5)) <= calls.env().now())
            co_return ended(actor_end::reason::unreachable, "no peer knows its name");
        // An instance that has just lost the name to another needs a moment to redirect its handles.
        const bool is_replaced = !said.identity.answers_to(a->id());
        replaced_since = is_replaced ? std::min(replaced_since, calls.env().now()) : never;
        if (is_replaced && (!a->home()->may_be_merging() || after(replaced_since, std::chrono::seconds(3)) <= calls.env().now()))
            co_return ended(actor_end::reason::stopped, "another actor has its name now");
        if (said.is == name_answer::state::held && !is_replaced) {
            name_news news;
            try {
                const awaited_end end{.node = {said.held.holder, wait_node::kind::name, fnv1a(a->name()), 0}, .name = a->name()};
                task<std::uint64_t> waiting =
                    wait_for_end<std::uint64_t>(remote(on(said.held.holder), fn<serve_news>, a->name(), seen), end);
                news.starts = co_await std::move(waiting);
                attempt = 1;
            } catch (const error& e) {
                if (calls.is_closed() || e.code() == errc::deadlock_suspected) throw;  // otherwise somebody goes on with it
            }
            if (news.starts > seen) co_return news;
        }
        co_await schedule_after(retry_pause(std::min(attempt, 4), calls.env().random()));
    }
}

inline task<start_cause> serve_cause_of_start(std::string name, std::uint64_t starts) {
    const std::shared_ptr<named_actor> here = names::of(calls_of(co_await get_context()))->find_here(name);
    const std::shared_ptr<const name_record> about = here != nullptr && !here->is_over() ? here->record() : nullptr;
    if (about == nullptr || about->starts != starts || about->why != departure_reason) co_return start_cause::failure;
    const actor_maker& maker = actor_maker::find(about->plan.maker);
    co_return maker.save != nullptr || maker.traits.keeps_own_state ? start_cause::move : start_cause::move_without_state;
}

COVEY_INLINE task<start_cause> cause_of_start(std::shared_ptr<named_handle> a, std::uint64_t starts) {
    try {
        const name_answer said = co_await names::locate(a->home(), a->name());
        const call_options there = on(said.held.holder, {.deadline = std::chrono::seconds(5)});
        if (said.is == name_answer::state::held) co_return co_await remote(there, control_fn<serve_cause_of_start>(), a->name(), starts);
    } catch (const error&) {
        // That peer is lost too.
    }
    co_return start_cause::failure;
}

COVEY_INLINE task<actor_end> terminated_named(std::shared_ptr<named_handle> a) {
    for (name_news news;;) {
        news = co_await next_news(a, news.starts);
        if (news.has_ended) co_return news.end;
    }
}

COVEY_INLINE task<void> restart_named(std::shared_ptr<named_handle> a, std::string why) {
    named_call call(a, {});
    for (;;) {
        const call_options each = co_await call.next();
        try {
            co_await remote(each, fn<serve_restart>, a->name(), a->id(), why);
            co_return;
        } catch (const error& e) {
            call.failed(e);
        }
    }
}

}  // namespace covey::detail
