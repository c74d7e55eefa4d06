#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/failed_calls.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/call/detail/local_call.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/detail/simulated_time.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/detail/awaited_source.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

namespace covey::detail {

COVEY_INLINE local_call::local_call(call_service& service, const function_entry& function, const task_context& caller,
                                    time_point offered) noexcept
    : m_service(service),
      m_function(function),
      m_task(caller),
      m_parent_span(caller.trace != nullptr ? caller.trace->span : 0),
      m_trace(service.records().span_within(caller.trace, service.env())),
      m_worker(service.records().keeps(m_trace) ? static_cast<std::uint8_t>(thread_number()) : std::uint8_t{0}),
      m_begun(service.env().now()),
      m_offered(offered) {
    if (m_trace) m_task.trace = &m_trace;
    service.own_load().fetch_add(1, std::memory_order_relaxed);
}

COVEY_INLINE local_call::~local_call() {
    m_service.own_load().fetch_sub(1, std::memory_order_relaxed);
    const time_point now = m_service.env().now();
    call_end end{.how = m_how, .took = now - m_begun};
    call_records& records = m_service.records();
    records.counters.served(m_function, end);
    if (m_offered != never) end.took = now - m_offered;
    records.counters.made(m_function, end);
    if (!records.keeps(m_trace)) return;
    records.spans->add({.context = m_trace,
                        .parent = m_parent_span,
                        .function = &m_function,
                        .other = m_service.self(),
                        .begin = m_begun,
                        .end = now,
                        .kind = span_kind::local,
                        .how = static_cast<std::uint8_t>(m_how),
                        .worker = m_worker});
}

COVEY_INLINE void local_call::start() noexcept { m_running.begin(m_service.records().running, &m_function, m_task, {m_service.self()}); }

COVEY_INLINE void local_call::ended(const std::exception_ptr& why) noexcept { m_how = how_it_ended(why); }

COVEY_INLINE std::exception_ptr local_call::failed() noexcept {
    const peer_id self = m_service.self();
    m_how = call_counts::exception;
    return caught([this, self] {
        try {
            throw;
        } catch (const stopped&) {
            m_how = call_counts::stopped;
            throw;
        } catch (const refusal& e) {
            failed_calls::note(m_function, e.what());
            throw error(e);
        } catch (const carried_exception& e) {
            failed_calls::note(m_function, message_of_record(e.record()));
            throw_remote(e.type(), e.record(), self);
        } catch (...) {
            failed_calls::note(m_function, current_exception_text());
            throw_remote(current_exception_type(), current_exception_record(), self);
        }
    });
}

COVEY_INLINE task<void> run_here(call_service& service, const function_entry& entry, function_run& run, const call_terms& terms,
                                 time_point offered) {
    const task_context& caller = co_await get_context();
    local_call call(service, entry, caller, offered);
    if (terms.taken != nullptr) call.hold(*terms.taken);
    if (offered == never) {
        co_await schedule_awaiter{.m_give_way = terms.priority == priority::low};
        // Sibling calls to other peers are sent before this one holds the worker.
        const bool may_be_long = terms.priority != priority::high && !entry.is_control.load(std::memory_order_relaxed);
        while (may_be_long && should_yield_before_long_work()) co_await schedule();
    }
    call.start();
    context ctx(service.self(), service.self(), call.task());
    ctx.use(terms.taken);
    std::exception_ptr failure;
    try {
        try {
            run.get_arguments();
        } catch (const error& e) {  // the call's own error, as when they cannot be sent
            throw refusal(static_cast<errc>(e.code().value()), without_code(e.code(), e.what()));
        }
        if (run.is_coroutine()) {
            task<void> running = run.run_coroutine(ctx);
            co_await with_context(running, call.task());
        } else {
            const call_mark mark(call.task().ancestry.call);
            run.run(ctx);
        }
        if (is_simulated()) [[unlikely]]
            co_await spend_simulated_time(&entry);
    } catch (...) {
        failure = call.failed();
    }
    if (failure != nullptr) std::rethrow_exception(failure);
}

[[noreturn]] inline void throw_local_timeout(const function_entry& entry, peer_id self) {
    throw error(errc::timed_out, concat({"no result from ", entry.readable_name(), " on this peer within the deadline"}), self);
}

inline task<void> fail_if_late(task<void> running, call_service& service, const function_entry& entry, time_point deadline) {
    co_await timeout(std::move(running), deadline - service.env().now());
    if (service.env().now() >= deadline) throw_local_timeout(entry, service.self());
}

COVEY_INLINE task<void> run_here_in_time(call_service& service, const function_entry& entry, function_run& run, const call_terms& terms,
                                         time_point offered) {
    task<void> running = run_here(service, entry, run, terms, offered);
    if (terms.deadline == never) return running;
    return fail_if_late(std::move(running), service, entry, terms.deadline);
}

/// Shared by a function and its caller, which may stop waiting for it.
struct detached_run {
    owning_ptr<function_run> run;
    call_terms terms;
    trace_context trace;
    awaited_source stop;
    event ended;
    std::exception_ptr failure;
    bool is_late = false;

    static task<void> execute(std::shared_ptr<detached_run> self, call_service& service, const function_entry& entry, time_point offered) {
        try {
            if (self->stop.stop_requested()) throw stopped{};
            co_await run_here(service, entry, *self->run, self->terms, offered);
        } catch (...) {
            self->failure = std::current_exception();
        }
        self->is_late = service.env().now() >= self->terms.deadline;
        self->terms.taken.reset();
        self->ended.set();
    }
};

COVEY_INLINE task<owning_ptr<function_run>> run_here_until_deadline(call_service& service, const function_entry& entry,
                                                                    owning_ptr<function_run> run, const call_terms& terms,
                                                                    const task_context& caller, time_point offered) {
    const auto shared = std::make_shared<detached_run>();
    run->own_arguments();
    shared->run = std::move(run);
    shared->terms = terms;
    task_context inner = caller;
    inner.stop = shared->stop.get_token();
    inner.deadline = terms.deadline;
    inner.turn = nullptr;
    if (caller.trace != nullptr) inner.trace = &(shared->trace = *caller.trace);

    // A stop request is passed on, and the caller waits for the function to honour it until the deadline.
    const stop_callback forward_stop(caller.stop, [source = &shared->stop] { source->request_stop(); });
    const awaited_source::awaiting awaiting(shared->stop, caller);
    task_context unstoppable = co_await get_context();
    unstoppable.stop = {};
    task<void> waiting = timeout(as_task(shared->ended.wait()), terms.deadline - service.env().now());
    service.run_detached(detached_run::execute(shared, service, entry, offered), inner);
    try {
        co_await with_context(waiting, unstoppable);
    } catch (const error&) {
        shared->stop.request_stop();
        throw_local_timeout(entry, service.self());
    }
    if (shared->is_late) throw_local_timeout(entry, service.self());
    if (shared->failure != nullptr) std::rethrow_exception(std::exchange(shared->failure, nullptr));
    co_return std::move(shared->run);
}

}  // namespace covey::detail
