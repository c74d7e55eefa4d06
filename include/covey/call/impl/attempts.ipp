// The attempts of a call: ask the scheduler for a peer, run or send the call, and retry.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/crash_policy.hpp>
#include <covey/call/detail/effects.hpp>
#include <covey/call/detail/failed_input.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/call/detail/local_call.hpp>
#include <covey/call/detail/once_numbers.hpp>
#include <covey/call/detail/once_table.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/remote_awaiter.hpp>
#include <covey/call/detail/simulated_time.hpp>
#include <covey/call/detail/typed_call.hpp>
#include <covey/call/exception.hpp>
#include <covey/task/on.hpp>
#include <covey/task/schedule.hpp>

#include <memory>
#include <optional>

namespace covey::detail {

/// Throws nothing. `caller`: the span that it was told in.
inline task<void> run_told_here(call_service& service, const function_entry& entry, owning_ptr<function_run> run, trace_context caller,
                                std::shared_ptr<resource_place> taken) {
    task_context outer = co_await get_context();
    if (caller) outer.trace = &caller;
    local_call call(service, entry, outer);
    call.start();
    context ctx(service.self(), service.self(), call.task());
    if (taken != nullptr) call.hold(*taken);
    ctx.use(std::move(taken));
    try {
        if (run->is_coroutine()) {
            task<void> running = run->run_coroutine(ctx);
            co_await with_context(running, call.task());
        } else {
            const call_mark mark(call.task().ancestry.call);
            run->run(ctx);
        }
        if (is_simulated()) co_await spend_simulated_time(&entry);
    } catch (const stopped&) {
        call.ended(call_counts::stopped);
    } catch (...) {
        call.ended(call_counts::exception);
        service.records().told.add(service.env(), "this peer", entry.readable_name(), current_exception_type(), current_exception_text());
    }
}

/// Returns true if a call must await `permit_effect` before it is made. Nobody follows what a one-way call does, so it counts as an effect.
inline bool needs_permit(const task_context& caller, const function_entry& entry, const typed_call& call) noexcept {
    if (!caller.ancestry.attempt) [[likely]]
        return false;
    const bool has_effect =
        call.is_awaited ? call.gate != nullptr && call.gate->has_effect : !entry.is_control.load(std::memory_order_relaxed);
    return has_effect && is_guarded(caller);
}

/// Notes it if a failure tells the program that an actor is gone. The call of a named one is not over yet.
inline void note_if_actor_is_lost(call_service& service, const attempt_options& options, const typed_call& call,
                                  const std::exception_ptr& failure) noexcept {
    if (!options.target || call.gate == nullptr || call.gate->is_retried) return;
    try {
        std::rethrow_exception(failure);
    } catch (const error& e) {
        if (e.code() == errc::actor_lost || is_out_of_reach(e)) service.records().lost.note_reported(options.target);
    } catch (...) {
        // The method has thrown.
    }
}

/// The state of one call across its attempts. Everything between the caller and the function runs as control work, so a call is sent,
/// returned and retried while user code holds every worker of this peer.
class attempts : call_start {
public:
    /// All arguments must outlive the task. `request` may be null. `failure` and `first`: see continue_attempts.
    static task<void> run(const attempt_options& options, const resource_request* request, const function_entry& entry, typed_call& call,
                          std::exception_ptr failure = nullptr, attempt_guard* first = nullptr);

private:
    /// Retries that do not count against `retries`: no peer was reached, or the call is idempotent.
    static constexpr int max_free_retries = 3;
    static constexpr std::string_view why_not_retried =
        "; it is not retried, because it may have changed an actor or a queue, or used tell(). Give the call `idempotent` or `retries` if "
        "it can safely run again";

    /// What most calls never need.
    struct history {
        int failures = 0;
        bool has_had_effect = false;
        peer_id pinned{};  // where it may have run already, if it must not run twice
        placement_hints hints;
        std::optional<once_numbers::ticket> once;
        std::optional<held_place> reservation;
        crash_policy crashes;
        std::optional<resource_request> off_main;  // the request once the call avoids the main peer
        std::optional<held_place> worker;          // where it runs alone
    };

    attempts(const task_context& caller, const attempt_options& options, const resource_request* request, const function_entry& entry,
             typed_call& call);

    history& past() {
        if (m_past == nullptr) m_past = std::make_unique<history>();
        return *m_past;
    }
    bool is_pinned() const noexcept { return m_options.target || (m_past != nullptr && (m_past->pinned || m_past->worker)); }
    /// Awaits `step` under the control context.
    template <class T>
    with_context<T> as_control(task<T>& step) noexcept {
        m_is_on_control = true;
        return {step, m_control};
    }
    void avoid_main() {
        past().off_main = m_request != nullptr ? *m_request : resource_request{};
        m_past->off_main->avoids_main = true;
    }
    void prepare_queueing();
    /// Sets the target and terms from the scheduler's decision, if there is one.
    void choose_target();
    /// Gives the attempt an id if it might be retried by default, once its target is known.
    void guard_attempt() noexcept;
    task<void> reserve();
    task<void> send();
    task<void> take_local_resources() { terms.taken = co_await place_here(service, m_entry, terms); }
    task<void> tell_here(owning_ptr<function_run> function);
    task<void> run_until_deadline(owning_ptr<function_run> function, time_point queued_at) {
        m_call.ran = co_await run_here_until_deadline(service, m_entry, std::move(function), terms, m_local, queued_at);
    }
    /// Waits until the next attempt may begin, or rethrows `failure` if there is none.
    task<void> back_off(std::exception_ptr failure);
    /// Returns the pause before the next attempt; none: there is no next attempt.
    std::optional<duration> plan_retry(const std::exception& failure);
    crash_policy::verdict judge_loss(const std::exception& failure);
    /// Keeps the next attempt off the main peer as the crash policy says. Returns false if it cannot run anywhere.
    task<bool> contain();

    const attempt_options& m_options;
    const resource_request* const m_request;
    const function_entry& m_entry;
    typed_call& m_call;
    task_context m_control;
    task_context m_local;  // for the function, if it runs on this peer
    core_loan m_loan;
    int m_retries;
    int m_free_retries;
    bool m_is_on_control = false;  // the coroutine must move to a worker before it runs user code
    bool m_was_returned = false;
    peer_id m_target{};
    const attempt_id m_enclosing = terms.attempt;
    attempt_guard m_guard;
    attempt_guard* m_latest = nullptr;  // the guard of the latest attempt, if it has one
    std::unique_ptr<history> m_past;
    std::optional<pending_call> m_pending;
};

inline attempts::attempts(const task_context& caller, const attempt_options& options, const resource_request* request,
                          const function_entry& entry, typed_call& call)
    : call_start(caller, options),
      m_options(options),
      m_request(options.target ? request : service.effective_request(request)),
      m_entry(entry),
      m_call(call),
      m_control(caller),
      m_local(caller),
      m_loan(service, caller, entry),
      m_retries(options.retries_of(call.is_awaited)),
      m_free_retries(options.target && !options.idempotent ? 0 : max_free_retries) {
    if (options.retry_if != nullptr && (!call.is_awaited || options.at_most_once || (m_retries == 0 && !options.idempotent))) {
        throw error(errc::bad_argument,
                    "`retry_if` has no effect on a call that is not retried after an exception: remove it, or give the call `retries` "
                    "and make it without tell() and `at_most_once`");
    }
    if (options.target && request != nullptr && !request->among.empty())
        throw error(errc::bad_argument, "`any_of` has no effect on a call with a target: remove one of them");
    m_control.scheduler = service.services().control_context().scheduler;
    if (caller.scheduler == m_control.scheduler && !entry.is_control.load(std::memory_order_relaxed))
        m_local.scheduler = service.root_context().scheduler;
    if (request != nullptr && !request->needs.empty()) terms.needs = &request->needs;
    if (options.target) return;
    if (service.records().crashes.suspects.load(std::memory_order_relaxed) != 0) avoid_main();
    if (locality near = call.near(); !near.all().empty()) past().hints.near = std::move(near);
    // If the function held the only worker here, the caller could not continue at the deadline.
    if (options.deadline > duration::zero() && caller.scheduler != m_control.scheduler && service.env().concurrency() == 1)
        past().hints.avoid_self = options.deadline / 4;
}

inline void attempts::prepare_queueing() {
    pending_call& pending = m_pending.emplace(service.call_scheduler(), m_entry, m_options.priority);
    pending.request = m_past != nullptr && m_past->off_main ? &*m_past->off_main : m_request;
    pending.hints = m_past != nullptr ? &m_past->hints : nullptr;
    pending.caller = service.self();
    pending.was_returned = m_was_returned;
    // A call that must not run twice fails with its peer even if it has not started.
    pending.may_prefetch = !m_was_returned && !m_options.at_most_once;
    const bool is_retried = m_retries > 0 || (m_call.gate != nullptr && m_call.gate->is_retried);
    pending.may_push = is_retried && !m_options.at_most_once && (m_past == nullptr || m_past->failures == 0) &&
                       m_options.retry_on.contains(errc::link_lost) && m_options.retry_on.contains(errc::peer_lost);
    pending.may_go_ahead = pending.may_push && m_retries > 0 && (m_call.gate == nullptr || m_call.gate->expects_small_result());
    m_is_on_control = true;
}

inline void attempts::choose_target() {
    if (m_pending && m_pending->outcome == pending_call::state::direct) m_pending.reset();
    terms.was_offered = m_pending.has_value();
    terms.push = m_pending && m_pending->push ? &*m_pending->push : nullptr;
    if (m_pending) {
        m_target = m_pending->peer;
        terms.taken = std::move(m_pending->resources);
        m_local.ancestry.set_ticket(m_pending->ticket);
    } else if (is_pinned()) {
        m_target = m_options.target ? m_options.target : m_past->pinned ? m_past->pinned : m_past->worker->where;
    } else if (past().reservation) {
        m_target = m_past->reservation->where;
        terms.needs = &m_past->reservation->number;
    } else {
        m_target = service.choose_for(&m_entry, m_past->hints.failed, m_request, m_past->hints.near);
    }
    if (!m_options.at_most_once) return;
    std::optional<once_numbers::ticket>& once = past().once;
    if (!once || once->target() != m_target) once.emplace(service.numbers(), m_target, service.env().real_now());
    terms.once = once->number();
}

inline void attempts::guard_attempt() noexcept {
    // A function on this peer cannot be lost, so only its exceptions lead to a retry.
    const bool may_be_repeated = m_target != service.self() || m_options.retry_if != nullptr;
    m_latest = nullptr;
    terms.attempt = m_enclosing;
    if (may_be_repeated && m_call.is_awaited && m_options.is_guarded()) {
        effect_table& table = service.records().effects;
        terms.attempt = {service.self().value, table.take_numbers(1)};
        m_guard.begin(table, terms.attempt.number, m_enclosing);
        m_latest = &m_guard;
    }
    if (terms.push != nullptr) terms.push->guard = m_latest;
    m_local.ancestry.attempt = terms.attempt;
}

inline task<void> attempts::reserve() { past().reservation = co_await service.call_scheduler().reserve(*m_request, m_entry, terms); }

inline task<void> attempts::send() {
    std::shared_ptr<call_channel> channel = service.find(m_target, m_entry);
    if (channel == nullptr && terms.push != nullptr) throw call_returned(m_target);  // a silent peer would hold the call up
    if (channel == nullptr) channel = co_await service.connect(m_target, terms.deadline, m_entry);
    co_await remote_awaiter(std::move(channel), m_entry, m_call, terms);
}

inline task<void> attempts::tell_here(owning_ptr<function_run> function) {
    call_service::told_room permit = co_await service.room_to_tell(m_entry, terms.deadline);
    function->get_arguments();
    const trace_context caller = co_await get_trace();
    service.run_told(std::move(permit), run_told_here(service, m_entry, std::move(function), caller, terms.taken), terms.own_deadline,
                     m_local.job);
}

inline crash_policy::verdict attempts::judge_loss(const std::exception& failure) {
    const auto* const crash = dynamic_cast<const crash_error*>(&failure);
    if (m_options.target || m_past->once) return crash != nullptr ? crash_policy::verdict::fail : crash_policy::verdict::retry;
    if (crash != nullptr && crash->cause() != crash_cause::killed) return m_past->crashes.on_crash(crash->call_role());
    return m_past->crashes.on_loss(service.records().crashes.has_launcher.load(std::memory_order_relaxed));
}

inline task<bool> attempts::contain() {
    history& all = *m_past;
    avoid_main();
    if (all.crashes.next_placement() != crash_policy::placement::alone) co_return true;
    all.worker = co_await service.call_scheduler().hold_worker(*all.off_main, m_target, terms.deadline);
    co_return all.worker || !all.crashes.is_suspect();
}

inline std::optional<duration> attempts::plan_retry(const std::exception& failure) {
    const auto* const known = dynamic_cast<const error*>(&failure);
    const errc code = known != nullptr && known->code().category() == category() ? static_cast<errc>(known->code().value()) : errc{};
    history& all = past();
    all.worker.reset();
    if (all.reservation) {
        all.reservation.reset();
        terms.needs = &m_request->needs;
        if (code == errc::no_such_resources) return duration::zero();  // it was lost with its link
    }
    // Whatever becomes of a push is up to the gate's owner, for whom sending may have meant starting.
    const bool has_ended_push =
        dynamic_cast<const call_returned*>(&failure) != nullptr || dynamic_cast<const call_withdrawn*>(&failure) != nullptr;
    if (terms.push != nullptr && m_retries == 0 && has_ended_push) return std::nullopt;
    if ((terms.was_offered || all.pinned) && dynamic_cast<const call_returned*>(&failure) != nullptr) {
        all.once.reset();
        all.pinned = {};
        m_was_returned = true;
        return duration::zero();
    }
    if (terms.was_offered && dynamic_cast<const call_withdrawn*>(&failure) != nullptr) {
        --m_retries;
        ++all.failures;
        m_was_returned = true;
        service.records().retries.fetch_add(1, std::memory_order_relaxed);
        return duration::zero();
    }

    bool is_wanted = code != errc{} && m_options.retry_on.contains(code);
    if (const auto* const thrown = as_remote_error(failure); thrown != nullptr && code == errc{})
        is_wanted = m_options.retry_if != nullptr && !m_options.at_most_once && m_options.retry_if(*thrown);
    const bool found_nobody = code == errc::unreachable || code == errc::unknown_peer;
    const bool was_lost = code == errc::link_lost || code == errc::peer_lost;
    const crash_policy::verdict verdict = was_lost ? judge_loss(failure) : crash_policy::verdict::retry;
    if (verdict == crash_policy::verdict::fail) return std::nullopt;
    if (verdict == crash_policy::verdict::free_retry) {
        if (!is_wanted || (m_options.retries_of(m_call.is_awaited) == 0 && !m_options.idempotent)) return std::nullopt;
    } else if (m_free_retries > 0 && (found_nobody || (m_options.idempotent && is_wanted))) {
        --m_free_retries;
    } else if (m_retries > 0 && is_wanted) {
        --m_retries;
    } else {
        return std::nullopt;
    }
    all.has_had_effect = m_latest != nullptr && !m_latest->try_revoke();
    if (all.has_had_effect) return std::nullopt;
    if (all.once && (code == errc{} || !has_not_run.contains(code))) {
        all.pinned = m_target;
        m_free_retries = 0;
    }
    all.hints.failed.push_back(m_target);
    service.records().retries.fetch_add(1, std::memory_order_relaxed);
    const duration pause = retry_pause(++all.failures, service.env().random());
    const time_point next = after(service.env().now(), pause);
    if (next >= terms.deadline) return std::nullopt;
    // Real time, because the target forgets the call even while this process is paused.
    if (all.once && after(service.env().real_now(), pause) >= after(all.once->since(), once_table::again_max)) return std::nullopt;
    return pause;
}

inline task<void> attempts::back_off(std::exception_ptr failure) {
    std::optional<duration> pause;
    for (bool is_on_worker = false;; is_on_worker = true) {
        try {
            std::rethrow_exception(failure);
        } catch (const std::exception& e) {
            const bool runs_user_code = m_options.retry_if != nullptr && as_remote_error(e) != nullptr;
            if (is_on_worker || !runs_user_code) {
                pause = plan_retry(e);
                if (m_past->has_had_effect) std::rethrow_exception(with_suffix(failure, why_not_retried));
                if (!pause) throw;
                break;
            }
        }
        co_await move_to{m_local.scheduler};
    }
    if (*pause != duration::zero()) co_await schedule_after(*pause);
    if (m_past->crashes.next_placement() == crash_policy::placement::anywhere) co_return;
    if (!co_await contain()) std::rethrow_exception(failure);
}

inline task<void> attempts::run(const attempt_options& options, const resource_request* request, const function_entry& entry,
                                typed_call& call, std::exception_ptr failure, attempt_guard* first) {
    const task_context& caller = co_await get_context();
    if (needs_permit(caller, entry, call)) co_await permit_effect(options.deadline);
    attempts self(caller, options, request, entry, call);
    self.m_latest = first;
    call_terms& terms = self.terms;
    task<void> step;
    for (bool may_retry = true; may_retry;) {
        may_retry = false;
        try {
            if (failure != nullptr) {
                step = self.back_off(std::exchange(failure, nullptr));
                co_await self.as_control(step);
            }
            if (!self.is_pinned() && call.is_awaited) {
                self.prepare_queueing();
                if (request == nullptr && terms.deadline == never) {
                    co_await self.m_pending->wait(self.m_control);
                } else {
                    step = wait_in_queue(self.service, *self.m_pending, terms.deadline);
                    co_await self.as_control(step);
                }
                if (call.gate != nullptr && !call.gate->try_start()) {
                    self.m_pending->runs_function = false;
                    self.m_pending.reset();
                    step = call.gate->wait();
                    co_await self.as_control(step);
                    may_retry = true;
                    continue;
                }
            } else if (!self.is_pinned() && terms.needs != nullptr && terms.needs->reservation == 0) {
                step = self.reserve();  // a one-way call cannot be returned to its caller
                co_await self.as_control(step);
            } else if (!self.is_pinned() && self.m_request != nullptr && self.service.should_wait_for(*self.m_request)) {
                step = self.service.wait_for_member(self.m_request, terms.deadline);
                co_await self.as_control(step);
            }
            self.choose_target();
            self.guard_attempt();

            may_retry = true;
            if (self.m_target != self.service.self()) {
                step = self.send();
                co_await self.as_control(step);
                break;
            }
            if (terms.needs != nullptr && terms.taken == nullptr) {
                step = self.take_local_resources();
                co_await self.as_control(step);
            }
            owning_ptr<function_run> function = call.here(self.m_retries > 0 || self.m_free_retries > 0);
            may_retry = call.keeps_arguments;
            const time_point queued_at = self.m_pending ? self.m_pending->queued_at : never;
            // A coroutine within an actor's turn may call that actor, so it must not outlive the turn.
            const bool stays_with_caller =
                entry.is_control.load(std::memory_order_relaxed) || (caller.turn != nullptr && function->is_coroutine());
            if (!call.is_awaited) {
                step = self.tell_here(std::move(function));
                co_await with_context(step, caller);
            } else if (terms.deadline != never && !stays_with_caller) {
                step = self.run_until_deadline(std::move(function), queued_at);
                co_await self.as_control(step);
            } else {
                step = run_here_in_time(self.service, entry, *function, terms, queued_at);
                co_await with_context(step, self.m_local);
                self.m_is_on_control = false;
                call.ran = std::move(function);
            }
            break;
        } catch (const std::exception&) {
            failure = std::current_exception();
        } catch (...) {
            failure = std::current_exception();
            may_retry = false;
        }
        terms.taken.reset();
        self.m_pending.reset();
    }
    terms.taken.reset();
    self.m_pending.reset();
    self.m_guard.end(failure == nullptr);
    if (self.m_past != nullptr) self.m_past->worker.reset();
    if (self.m_is_on_control && caller.scheduler != self.m_control.scheduler) co_await move_to{caller.scheduler};
    caller.enter();
    if (failure == nullptr) co_return;
    note_if_actor_is_lost(self.service, options, call, failure);
    std::rethrow_exception(failure);
}

/// A single attempt on a named peer. Over an existing link it needs neither the scheduler nor control work.
inline task<void> call_once(const attempt_options& options, const function_entry& entry, typed_call& call) {
    const task_context& caller = co_await get_context();
    if (needs_permit(caller, entry, call)) co_await permit_effect(options.deadline);
    const call_start start(caller, options);
    std::shared_ptr<call_channel> channel = options.target != start.service.self() ? start.service.find(options.target, entry) : nullptr;
    if (channel == nullptr) {
        co_await attempts::run(options, nullptr, entry, call);
        co_return;
    }
    const core_loan loan(start.service, caller, entry);
    try {
        co_await remote_awaiter(std::move(channel), entry, call, start.terms);
    } catch (const error&) {
        note_if_actor_is_lost(start.service, options, call, std::current_exception());
        throw;
    }
}

COVEY_INLINE task<void> make_attempts(const attempt_options& options, const resource_request* what, const function_entry& entry,
                                      typed_call& call) {
    const bool is_simple = options.target && what == nullptr && options.retries <= 0 && !options.idempotent && !options.at_most_once &&
                           options.retry_if == nullptr;
    // call_once would only pass on a call of this peer.
    const task_context* const here = is_simple ? running_context() : nullptr;
    const bool is_local = here != nullptr && here->peer != nullptr && options.target == calls_of(*here).self();
    return is_simple && !is_local ? call_once(options, entry, call) : attempts::run(options, what, entry, call);
}

COVEY_INLINE task<void> continue_attempts(const attempt_options& options, const function_entry& entry, typed_call& call,
                                          std::exception_ptr failure, attempt_guard* first) {
    return attempts::run(options, nullptr, entry, call, std::move(failure), first);
}

COVEY_INLINE task<void> make_call(std::shared_ptr<call_channel> channel, const function_entry& entry, typed_call& call,
                                  const call_terms& terms, argument_gate* gate) {
    co_await remote_awaiter(std::move(channel), entry, call, terms, gate);
}

}  // namespace covey::detail
