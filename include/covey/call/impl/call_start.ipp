#pragma once

#include <covey/call/detail/call_parts.hpp>
#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/effects.hpp>
#include <covey/call/detail/local_call.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/timeout.hpp>
#include <covey/util/backoff.hpp>

namespace covey::detail {

COVEY_INLINE call_service& calls_of(const task_context& context) {
    if (context.peer != nullptr) return service_of<call_service>(*context.peer);
    throw error(errc::no_peer, "remote call outside a peer: start the coroutine with covey::run(...) or peer.run(...)");
}

COVEY_INLINE call_start::call_start(const task_context& context, const attempt_options& options)
    : service(calls_of(context)), terms{.deadline = context.deadline, .priority = options.priority} {
    if (!options.idempotent && is_guarded(context)) terms.attempt = context.ancestry.attempt;
    if (options.deadline == duration::zero()) return;
    if (options.deadline < duration::zero()) throw_spent_deadline();
    terms.own_deadline = after(service.env().now(), options.deadline);
    terms.deadline = std::min(terms.deadline, terms.own_deadline);
}

COVEY_INLINE single_start::single_start(const task_context& context, const call_options& options, const resource_request* what,
                                        const function_entry& entry, const locality& near)
    : call_start(context, options),
      target(options.target),
      m_chosen_by(options.target ? nullptr : service.effective_request(what)),
      m_entry(entry),
      m_loan(service, context, entry) {
    const bool must_wait = m_chosen_by != nullptr && service.should_wait_for(*m_chosen_by);  // take_place() finds a peer
    if (!target && !must_wait) target = service.choose_for(&entry, {}, what, near);
    if (what != nullptr && !what->needs.empty()) terms.needs = &what->needs;
    if (options.retries <= 0 && !options.at_most_once && options.retry_if == nullptr) return;
    throw error(errc::bad_argument, "streaming calls cannot be retried: remove `retries`, `retry_if` and `at_most_once` from call_options");
}

// NOLINTBEGIN(cppcoreguidelines-avoid-reference-coroutine-parameters): the awaiting frame owns these arguments

COVEY_INLINE task<std::shared_ptr<resource_place>> place_here(call_service& service, const function_entry& entry, const call_terms& terms) {
    resource_ledger& ledger = service.records().resources;
    if (terms.needs->reservation != 0) {
        std::shared_ptr<resource_place> reserved = ledger.reserved(terms.needs->reservation);
        if (reserved != nullptr) co_return reserved;
        throw error(errc::no_such_resources,
                    concat({entry.readable_name(), ": the gang's reservation on this peer was released; make a new gang"}), service.self());
    }
    if (!ledger.has(*terms.needs)) {
        throw error(errc::no_such_resources,
                    concat({entry.readable_name(), " needs ", terms.needs->text(),
                            ", more than this peer has in total; request less or choose another peer"}),
                    service.self());
    }
    const task_context& caller = co_await get_context();
    auto place = std::make_shared<resource_place>(ledger, *terms.needs, entry, service.self(), terms.priority, caller.ancestry.holder());
    if (terms.deadline == never) {
        co_await place->wait();
        co_return place;
    }
    if (co_await ends_within(as_task(place->wait()), terms.deadline - service.env().now())) co_return place;
    throw error(errc::timed_out,
                concat({entry.readable_name(), " needs ", terms.needs->text(),
                        ", which did not become free within the deadline: ", ledger.shortage(*terms.needs)}),
                service.self());
}

COVEY_INLINE task<void> single_start::take_place() {
    if (terms.needs == nullptr) {
        co_await service.wait_for_member(m_chosen_by, terms.deadline);
        target = service.choose_for(&m_entry, {}, m_chosen_by, {});
        co_return;
    }
    if (m_chosen_by != nullptr) {
        m_held = std::make_shared<const held_place>(co_await service.call_scheduler().reserve(*m_chosen_by, m_entry, terms));
        target = m_held->where;
        terms.needs = &m_held->number;
    }
    if (target == service.self()) terms.taken = co_await place_here(service, m_entry, terms);
}

COVEY_INLINE task<void> single_start::run_here(function_run& run) { return run_here_in_time(service, m_entry, run, terms); }

COVEY_INLINE void core_loan::begin(call_service& service, std::uint64_t holder) noexcept {
    resource_ledger& ledger = service.records().resources;
    if (!ledger.lend_cores(holder, true)) return;
    m_ledger = &ledger;
    m_holder = holder;
}

COVEY_INLINE void core_loan::end() noexcept { m_ledger->lend_cores(m_holder, false); }

COVEY_INLINE std::uint64_t new_holder_id(call_service& service) noexcept { return service.records().resources.new_id(); }

COVEY_INLINE task<void> run_linked_to(std::uint64_t parent, unique_function<bool()> is_awaited, task<void> call) {
    const task_context& here = co_await get_context();
    call_service& service = calls_of(here);
    const core_loan loan(service, parent);
    try {
        service.records().resources.add_spawn(here.ancestry.holder(), parent, std::move(is_awaited));
    } catch (const std::bad_alloc&) {
        // Only deadlock detection is lost.
    }
    co_await std::move(call);  // throws nothing
    service.records().resources.remove_spawn(here.ancestry.holder());
}

inline task<void> wait_for_outcome(pending_call& call) {
    const task_context& here = co_await get_context();
    co_await call.wait(here);
    if (call.outcome == pending_call::state::deadlocked) throw_resource_deadlock(call.function.readable_name(), call.request->needs);
}

inline task<void> wait_for_outcome_until(call_service& service, pending_call& call, time_point deadline) {
    try {
        co_await timeout(wait_for_outcome(call), deadline - service.env().now());
        if (service.env().now() < deadline) co_return;  // otherwise the timer may have moved this off the worker
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
    }
    const std::string name = call.function.readable_name();
    if (call.request == nullptr || call.request->needs.empty())
        throw error(errc::timed_out, concat({"no peer had a thread for ", name, " within the deadline; extend the deadline or add peers"}));
    throw error(errc::timed_out, concat({name, " did not get its resources within the deadline: ", call.request->needs.text(),
                                         "; extend the deadline or add peers"}));
}

// NOLINTEND(cppcoreguidelines-avoid-reference-coroutine-parameters)

COVEY_INLINE task<void> wait_in_queue(call_service& service, pending_call& call, time_point deadline) {
    return deadline == never ? wait_for_outcome(call) : wait_for_outcome_until(service, call, deadline);
}

COVEY_INLINE void check_for_each(const call_options& options, const resource_request* what) {
    if (options.target || (what != nullptr && !what->among.empty()))
        throw error(errc::bad_argument, "on_every() and broadcast() call every peer: remove on() or on_any_of()");
}

COVEY_INLINE duration retry_pause(int attempt, std::uint64_t random) noexcept {
    return util::backoff{std::chrono::milliseconds(10), std::chrono::seconds(1)}.at(static_cast<std::uint64_t>(attempt - 1), random);
}

}  // namespace covey::detail
