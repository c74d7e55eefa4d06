// timeout: a limit on how long a task may take.
#pragma once

#include <covey/core/detail/algorithm.hpp>
#include <covey/core/error.hpp>
#include <covey/task/detail/as_task.hpp>
#include <covey/task/detail/ordered_task.hpp>
#include <covey/task/detail/untyped_task.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <exception>
#include <type_traits>

namespace covey {

namespace detail {

/// Requests a stop at a moment. `join()` is awaited before it is destroyed, because the timer may be firing meanwhile.
class stop_timer : timer {
public:
    stop_timer(scheduler& on, stop_source& source) noexcept : timer(&fired), m_scheduler(on), m_source(source) {}

    void arm(time_point when) { m_scheduler.arm(*this, when); }
    bool has_fired() const noexcept { return m_fired; }

    struct join_awaiter {
        stop_timer* m_timer;
        const task_context* m_context = nullptr;

        bool await_ready() const noexcept { return m_timer->m_scheduler.cancel(*m_timer); }
        template <class Promise>
        COVEY_NOINLINE bool await_suspend(std::coroutine_handle<Promise> self) noexcept {
            m_context = &context_of(self);
            m_timer->m_waiter = self;
            // Not cancelled: it has fired or is firing. Whoever comes second goes on.
            if (m_timer->m_gate.fetch_sub(1, std::memory_order_acq_rel) == 1) {
                m_timer->m_fired = true;
                return false;
            }
            return true;
        }
        void await_resume() const noexcept {
            if (m_context == nullptr) return;
            m_timer->m_fired = true;
            m_context->enter();
        }
    };
    /// Cancels the timer, or waits for the end of its firing; `has_fired` is right afterwards.
    join_awaiter join() noexcept { return {this}; }

private:
    static void fired(timer& t) noexcept {
        auto& self = static_cast<stop_timer&>(t);
        self.m_source.request_stop();
        scheduler& on = self.m_scheduler;
        if (self.m_gate.fetch_sub(1, std::memory_order_acq_rel) == 1) on.post(self.m_waiter);
    }

    scheduler& m_scheduler;
    stop_source& m_source;
    std::coroutine_handle<> m_waiter;
    std::atomic<int> m_gate{2};
    bool m_fired = false;
};

task<void> run_with_timeout(untyped_task inner, duration limit, bool is_deadline);
/// Throws errc::timed_out for a call whose `deadline` option is negative.
[[noreturn]] void throw_spent_deadline();

/// `is_deadline`: the limit is a call's `deadline` option, so `inner` does not start if it is negative.
template <class T>
task<T> timeout_task(task<T> inner, duration limit, bool is_deadline = false) {
    slot<T> value;
    task<void> limited = run_with_timeout(untyped_task(std::move(inner), value), limit, is_deadline);
    co_await std::move(limited);
    co_return value.value();
}

/// Applies a call's `deadline` option to work that stands for the call.
template <class T>
task<T> with_deadline(task<T> inner, duration deadline) {
    if (deadline == duration::zero()) return inner;
    order_ticket* const ticket = detail::ticket_of(inner);
    return detail::as_ordered(detail::timeout_task(std::move(inner), deadline, true), ticket);
}

}  // namespace detail

/// `co_await timeout(f(), 50ms)`: the value of f, or `error{errc::timed_out}` when that much time has passed. f is then
/// asked to stop and awaited, so it must honour its stop token (all awaits of this library do). Its deadline, which
/// remote calls carry along, is set to the limit. A value that f gives in spite of the request is returned.
template <class T>
task<T> timeout(task<T> inner, time_span limit) {
    detail::order_ticket* const ticket = detail::ticket_of(inner);
    return detail::as_ordered(detail::timeout_task(std::move(inner), limit), ticket);
}

/// The same for any awaitable: `timeout(queue.receive(), 50ms)`. A wait that times out has taken nothing. A named awaitable, such as a
/// future, is awaited in place, and can be awaited again.
template <detail::awaitable Awaitable>
    requires(!detail::task_rvalue<Awaitable>)
task<detail::await_result<Awaitable>> timeout(Awaitable&& wait, time_span limit) {
    return covey::timeout(detail::alternative(std::forward<Awaitable>(wait)), limit);
}

/// Only explains the mistake of a time without a unit.
template <detail::awaitable Awaitable, detail::plain_number Number>
detail::time_without_unit<Number> timeout(Awaitable&&, Number);

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/task/impl/timeout.ipp>
#endif
