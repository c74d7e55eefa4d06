#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/actor/lease.hpp>
#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/keep_until_ended.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <optional>
#include <variant>

namespace covey::detail {

// In header-only mode, names.hpp may have included this file before its own declarations.
task<std::shared_ptr<named_handle>> find_named(std::string name);

COVEY_INLINE actor_plan plan_of(const actor_options& options, std::string_view name, const actor_maker& how, bytes_view arguments) {
    constexpr std::size_t name_most = 200;
    constexpr std::uint32_t restarts_of_replicated = 3;
    const auto refuse = [](std::string_view why) { throw error(errc::bad_argument, concat({"spawn_actor: ", why})); };
    if (name.size() > name_most) refuse("an actor name has at most 200 bytes");
    if (options.replicas >= keepers_most) refuse("an actor can have two replicas at most");
    if (options.replicas != 0 && how.save == nullptr)
        refuse(
            "an actor with replicas must be serializable or have `S snapshot() const` and `static T restore(S)`; add these or remove "
            "`replicas`");
    if (options.rests_after > duration::zero() && how.save == nullptr && !how.traits.keeps_own_state)
        refuse(
            "an actor with `rests_after` must be serializable, have `S snapshot() const` and `static T restore(S)`, or declare "
            "`keeps_own_state`; do one of these or remove `rests_after`");
    if (how.traits.changes_concurrently)
        refuse("with a name, restarts or replicas, the methods in `runs_beside` must be const; add `const`, or remove them from the list");
    actor_plan plan;
    plan.maker = how.name;
    plan.arguments = as_text(arguments);
    plan.mailbox = options.mailbox;
    plan.replicas = options.replicas;
    plan.restarts = options.replicas != 0 ? std::max(options.restarts, restarts_of_replicated) : options.restarts;
    plan.restarts_left = plan.restarts;
    plan.rests_after = options.rests_after;
    plan.quorum = options.quorum;
    plan.on_split = options.quorum != 0 && options.on_split == split_policy::keep_running ? split_policy::pause : options.on_split;
    plan.voters.assign(options.voters.begin(), options.voters.end());
    if (!plan.voters.empty()) check_lease("of an actor", plan.voters, {});
    plan.has_given_name = !name.empty();
    plan.warns_of_few_hosts = options.warns_of_few_hosts;
    plan.fails_on_exception = options.fails_on_exception;
    if (const request_ptr request = spread_request_of(place_of(options)); request != nullptr) plan.request = *request;
    if (!plan.request.empty() && options.rests_after != duration::zero())
        refuse("an actor that holds resources cannot be passivated; remove `rests_after`");
    return plan;
}

COVEY_INLINE void refuse_unused_options(const actor_options& options) {
    const bool has_unused =
        options.rests_after != duration::zero() || options.quorum != 0 || options.on_split != split_policy::keep_running;
    if (!has_unused || !ends_with_its_peer(options)) return;
    throw error(errc::bad_argument,
                "spawn_actor: `rests_after`, `quorum` and `on_split` have no effect without `name`, `restarts` or `replicas`; add one of "
                "these, or remove the option");
}

COVEY_INLINE actor_options actor_options_of(const call_options& where) {
    const bool is_for_calls = where.deadline != duration::zero() || where.retries >= 0 || where.retry_if != nullptr ||
                              !where.any_of.empty() || where.idempotent || where.at_most_once || where.reservation != 0 ||
                              where.priority != priority::normal;
    if (is_for_calls) {
        throw error(errc::bad_argument,
                    "spawn_actor: of call_options, only the target, resources and labels have an effect; remove the others, and use "
                    "covey::timeout for a deadline");
    }
    actor_options options;
    options.target = where.target;
    copy_needs(where, options);
    return options;
}

/// Waits until somebody has the name, and throws that.
inline task<void> throw_when_taken(std::shared_ptr<names> all, std::string name) {
    for (int attempt = 1;; ++attempt) {
        const name_answer known = co_await names::locate(all, name);
        if (known.is == name_answer::state::held) {
            throw error(errc::name_taken, concat({"the name \"", name, "\" is taken by an actor on peer ", to_string(known.held.holder)}),
                        known.held.holder);
        }
        co_await schedule_after(retry_pause(std::min(attempt, 7), 0));
    }
}

/// Runs at the holder. Ends the actor unless another caller has found it.
inline task<void> end_abandoned_actor(std::string name, std::uint64_t id) {
    const std::shared_ptr<named_actor> here = names::of(calls_of(co_await get_context()))->find_here(name);
    if (here != nullptr && here->record()->identity.answers_to(id) && here->mark_abandoned()) co_await end_held(name, id);
}

/// Ends an actor whose creation succeeded after its creator had stopped waiting. It would keep its name and resources without a handle.
struct named_creation : call_keeper {
    named_creation(call_service& service, peer_id at, std::string of, std::uint64_t actor) noexcept
        : call_keeper(nullptr), calls(service), holder(at), name(std::move(of)), id(actor) {}
    named_creation(const named_creation&) = delete;
    named_creation& operator=(const named_creation&) = delete;
    ~named_creation() {
        if (!has_late_result || calls.is_closed()) return;
        static_cast<void>(caught([this] { calls.services().spawn_control(end(holder, std::move(name), id)); }));
    }

    static task<void> end(peer_id at, std::string of, std::uint64_t actor) {
        co_await remote(on(at, {.retries = 3}), fn<end_abandoned_actor>, of, actor);
    }

    call_service& calls;
    peer_id holder;
    std::string name;
    std::uint64_t id;
};

inline task<void> create_named(call_options where, std::string name, actor_plan plan) {
    task_context context = co_await get_context();
    call_service& calls = calls_of(context);
    const auto creation = std::make_shared<named_creation>(calls, where.target, name, plan.id);
    task<void> creating = remote(where, fn<hold_name>, name, plan);
    if (where.target == calls.self()) {
        context.deadline = never;  // at a deadline, a local call would continue unobserved
    } else {
        creating = keeping_task(std::move(creating), creation);
    }
    co_await with_context(creating, context);
    if (!context.stop.stop_requested()) co_return;
    creation->has_late_result = true;
    throw stopped{};
}

/// One attempt, on a peer that is not among `lost` while there is another.
inline task<std::shared_ptr<named_handle>> place_named(std::string name, actor_plan plan, peer_id target, std::vector<peer_id> lost) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<names> all = names::of(calls);
    if (name.empty()) name = concat({"~", to_string(calls.self()), "/", calls.env().random()});
    call_options where;
    std::optional<held_place> place;
    if (plan.request.empty()) {
        if (!target) co_await calls.wait_for_member(nullptr);
        where.target = target ? target : calls.choose(lost);
    } else if (plan.has_given_name) {
        // What it takes may be in use by the very actor that has the name.
        place = std::get<0>(co_await when_any(find_place_for(plan.request, target, {}, {}), throw_when_taken(all, name)));
    } else {
        place = co_await find_place_for(plan.request, target, {}, {});
    }
    if (place) {
        where.target = place->where;
        where.reservation = place->number.reservation;
    }
    const std::uint64_t id = plan.id;
    co_await create_named(where, name, std::move(plan));
    co_return all->handle_of(name, where.target, id);
}

/// Runs at the holder. Returns whether the actor runs, once it has begun or failed to; its keepers have its record then.
inline task<bool> await_actor_start(std::string name) {
    const std::shared_ptr<named_actor> here = names::of(calls_of(co_await get_context()))->find_here(name);
    if (here == nullptr) co_return false;
    co_await here->wait_for_instance();
    co_return !here->is_over();
}

/// Follows the actor until it runs somewhere. Returns false if it is gone.
inline task<bool> has_started(std::shared_ptr<named_handle> found) {
    environment& env = calls_of(co_await get_context()).env();
    const time_point limit = after(env.now(), named_handle::patience);
    for (int attempt = 1; env.now() < limit; ++attempt) {
        peer_id holder;
        try {
            holder = co_await named_handle::find_holder(found, limit);
            if (co_await remote(on(holder), fn<await_actor_start>, found->name())) co_return true;
        } catch (const error&) {
            if (!holder) co_return false;
        }
        found->forget_holder(holder);
        co_await schedule_after(retry_pause(std::min(attempt, 4), env.random()));
    }
    co_return false;
}

/// An actor that would restart after the loss of its peer also starts elsewhere if that peer is lost while it is created.
COVEY_INLINE task<std::shared_ptr<named_handle>> hold_named(std::string name, actor_plan plan, peer_id target) {
    constexpr unsigned max_retries = 3;
    call_service& calls = calls_of(co_await get_context());
    if (plan.has_given_name) plan.id = actor_identity::make(calls.self(), calls.env().random()).id;
    std::vector<peer_id> lost;
    for (unsigned retries = 0;; ++retries) {
        std::exception_ptr taken;
        try {
            co_return co_await place_named(name, plan, target, lost);
        } catch (const error& e) {
            const bool may_retry = !target && plan.restarts != 0 && retries < max_retries && !calls.is_closed();
            if (e.code() == errc::name_taken && !lost.empty()) {
                taken = std::current_exception();
            } else if (may_retry && creation_losses.contains(e.code())) {
                lost.push_back(e.peer());
            } else {
                throw;
            }
        }
        if (!taken) continue;
        // The attempt that was lost may have got far enough for its keepers to restart the actor.
        std::shared_ptr<named_handle> found = co_await find_named(name);
        if (found != nullptr && found->id() != plan.id) std::rethrow_exception(taken);
        if (found != nullptr) {
            if (co_await has_started(found)) co_return found;
        }
        if (retries >= max_retries) std::rethrow_exception(taken);
    }
}

COVEY_INLINE task<std::shared_ptr<named_handle>> hold_named(const actor_options& options, const std::string& name, const actor_maker& how,
                                                            function_ref<void(byte_buffer&)> encode) {
    byte_buffer arguments;
    const writing_handles inner;
    encode(arguments);
    actor_plan plan = plan_of(options, name, how, arguments);
    add_objects(plan.objects, inner.written());
    return hold_named(name, std::move(plan), options.target);
}

COVEY_INLINE task<void> start_actor(actor_state* made, actor_maker::start_function on_start) {
    using hook = actor_maker::start_function;
    static_cast<void>(made->enter());  // nobody else knows it yet
    const held_turn turn(*made);
    const method_traits traits{.actor_type = &made->type(), .is_const = false, .is_concurrent = false, .name = "on_start"};
    const auto call = [](void* instance, context& about, const hook& start) { return start(instance, about, 0); };
    typed_method_run<signature<task<void>>, const hook&> run(traits, call, on_start);
    co_await run_in_turn(made, made->instance(), &run, nullptr, made->home().self(), false);
}

}  // namespace covey::detail
