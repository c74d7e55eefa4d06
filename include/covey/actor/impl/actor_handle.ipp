#pragma once

#include <covey/actor/detail/actor_ends.hpp>
#include <covey/actor/detail/actor_handle.hpp>
#include <covey/actor/detail/actors.hpp>
#include <covey/call/detail/effects.hpp>
#include <covey/call/detail/exception_table.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/shield.hpp>

#include <memory>
#include <utility>

namespace covey::detail {

COVEY_INLINE actor_handle::actor_handle(std::shared_ptr<object_state> object) {
    if (object == nullptr) return;
    local = actor_state::from_object(*object);
    if (local == nullptr) remote = std::move(object);
}
COVEY_INLINE actor_handle::actor_handle(const actor_handle& other) noexcept = default;
COVEY_INLINE actor_handle& actor_handle::operator=(const actor_handle& other) noexcept = default;
COVEY_INLINE actor_handle& actor_handle::operator=(actor_handle&& other) noexcept = default;
COVEY_INLINE actor_handle::~actor_handle() = default;

COVEY_INLINE peer_id actor_handle::where() const noexcept {
    if (local != nullptr) return local->home().self();
    if (named != nullptr) return holder_of(*named);
    return remote != nullptr ? id_of(*remote).owner : peer_id{};
}

COVEY_INLINE std::shared_ptr<object_state> actor_handle::as_object() const { return local != nullptr ? local->as_object() : remote; }

template <class Result>
task<Result> refuse_empty_handle() {
    static_cast<void>(co_await get_context());  // it throws where it is awaited
    throw error(errc::bad_argument, "empty actor handle: it was default-constructed, released or moved from");
}

inline task<void> run_named_attempt(untyped_task attempt, std::shared_ptr<attempt_result> result) {
    const std::shared_ptr<attempt_result> alive = std::move(result);
    co_await std::move(attempt);
}

inline task<std::shared_ptr<attempt_result>> repeat_named_call(named_call call, owning_ptr<named_request> request) {
    const task_context& caller = co_await get_context();
    const actor_turn* const turn = caller.turn;
    order_gate& gate = request->gate();
    if (gate.has_effect && is_guarded(caller)) co_await permit_effect(*call.time_limit());
    if (!gate.try_start()) co_await gate.wait_within(call.time_limit());
    if (caller.stop.stop_requested()) throw stopped{};
    for (;;) {
        call_options options;
        try {
            options = co_await call.next();
        } catch (const error& e) {
            const bool is_awaited = !gate.outlives_link;
            if (is_awaited && e.code() == errc::actor_lost) calls_of(caller).records().lost.note_reported(e.peer());
            throw;
        }
        try {
            actor_call sent = call.travelling(turn, &gate);
            owning_ptr<attempt_result> allocated;
            untyped_task attempt = request->attempt(options, std::move(sent), allocated);
            const std::shared_ptr<attempt_result> result(allocated.release());
            co_await call.limit(run_named_attempt(std::move(attempt), result), options.deadline);
            call.is_answered();
            co_return result;
        } catch (const received_exception&) {
            call.is_answered();
            throw;
        } catch (const remote_error&) {
            call.is_answered();
            throw;
        } catch (const error& e) {
            if (!request->can_repeat()) {
                call.throw_if_replaced(e);
                throw;
            }
            call.failed(e);
            gate.ticket().leave();
        }
    }
}

inline task<void> queue_named_call(std::shared_ptr<named_handle> to, owning_ptr<named_request> request) {
    request->unshare();
    order_gate& gate = request->gate();
    if (!gate.try_start()) co_await gate.wait();
    const task_context& sender = co_await get_context();
    if (is_guarded(sender)) co_await permit_effect();
    // A sender that is stopped, or races in a when_any, must not take a permit without asking.
    const bool is_plain = !sender.stop.stop_requested() && wait_source::contender_of(sender.stop) == nullptr;
    if (!is_plain || !room_of(*to).try_acquire()) {
        const wait_subject subject{.handle = to.get()};
        if (sender.peer != nullptr) {
            co_await wait_for_mailbox(&actors_of(calls_of(sender))->waits(), &room_of(*to), subject);
        } else {
            co_await room_of(*to).acquire();
        }
    }
    named_call call(to, {});
    call.begin();
    gate.outlives_link = true;
    gate.ticket().leave();
    run_told(to, without_result(repeat_named_call(std::move(call), std::move(request))));
}

COVEY_INLINE task<std::shared_ptr<attempt_result>> call_named(const actor_handle& to, const call_options& options,
                                                              owning_ptr<named_request> request) {
    if (to.named == nullptr) return refuse_empty_handle<std::shared_ptr<attempt_result>>();
    order_ticket& ticket = request->gate().ticket();
    ticket.set_target(to.named.get());
    return as_ordered(repeat_named_call(named_call(to.named, options), std::move(request)), &ticket);
}

COVEY_INLINE task<void> tell_named(const actor_handle& to, owning_ptr<named_request> request) {
    if (to.named == nullptr) return refuse_empty_handle<void>();
    order_ticket& ticket = request->gate().ticket();
    ticket.set_target(to.named.get());
    return as_ordered(queue_named_call(to.named, std::move(request)), &ticket);
}

COVEY_INLINE task<void> wait_for_local_turn(order_ticket* ticket) {
    const stop_token stop = co_await get_stop_token();
    task<void> waiting = stop.stop_requested() ? shield(ticket->wait(), std::chrono::seconds(1)) : ticket->wait();
    co_await std::move(waiting);
}

/// Later calls do not wait for it, because the methods that it waits for may depend on them.
inline task<void> stop_in_order(order_ticket ticket, task<void> stopping) {
    const task_context& caller = co_await get_context();
    if (!ticket.try_start(caller.turn)) co_await ticket.wait();
    ticket.leave();
    co_await std::move(stopping);
}

COVEY_INLINE task<void> stop_actor(const actor_handle& actor) {
    order_ticket* ticket = nullptr;
    task<void> stopping;
    if (actor.named != nullptr) {
        stopping = stop_in_order(order_ticket(actor.named.get(), &ticket), end_named(actor.named));
    } else if (actor.local != nullptr) {
        stopping = stop_in_order(order_ticket(actor.local.get(), &ticket), stop_here(actor.local));
    } else {
        stopping = stop_in_order(order_ticket(actor.remote.get(), &ticket), stop_there(actor.remote));
    }
    return as_ordered(std::move(stopping), ticket);
}

}  // namespace covey::detail
