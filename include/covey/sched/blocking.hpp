// blocking: functions that wait or compute for long, on threads of their own.
#pragma once

#include <covey/core/error.hpp>
#include <covey/sched/detail/side_request.hpp>
#include <covey/task/co_invoke.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <concepts>
#include <coroutine>
#include <exception>
#include <optional>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

/// See sched/detail/side_pool.hpp.
class side_pool;
side_pool& side_pool_of_process();
void submit(side_request& request, side_pool& to);
bool cancel(side_request& request, side_pool& at) noexcept;

/// The wait for a call on the side pool. The end of await_suspend and that of the call (or a stop before it has begun, or
/// a refusal) arrive at a gate; the later one makes the coroutine go on. Who takes the request out of the pool's queue decides
/// which of the latter it is.
template <class F, class T>
class blocking_awaiter : side_request {
public:
    blocking_awaiter(F& f, side_pool& on) noexcept : side_request(&call, &refuse), m_f(f), m_pool(on) {}

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    bool await_suspend(std::coroutine_handle<Promise> self) {
        return suspend(self, context_of(self));
    }
    T await_resume() {
        m_on_stop.reset();
        m_context->enter();
        if (m_stopped) throw stopped{};
        return take(m_outcome);
    }

private:
    struct on_stop {
        blocking_awaiter* self;
        void operator()() const noexcept {
            if (cancel(*self, self->m_pool)) {
                self->m_stopped = true;
                self->arrive();
            }
        }
    };

    COVEY_NOINLINE bool suspend(std::coroutine_handle<> self, const task_context& context) {
        if (context.scheduler == nullptr) throw_no_scheduler("blocking()");
        m_waiter = self;
        m_context = &context;
        if (context.stop.stop_requested()) {
            m_stopped = true;
            return false;
        }
        submit(*this, m_pool);
        if (context.stop.stop_possible()) m_on_stop.emplace(context.stop, on_stop{this});
        return m_gate.fetch_sub(1, std::memory_order_acq_rel) != 1;
    }
    static void call(side_request& request) noexcept {
        auto& self = static_cast<blocking_awaiter&>(request);
        try {
            const call_mark mark(self.m_context->ancestry.call);
            if constexpr (std::is_void_v<T>) {
                self.m_f();
            } else {
                self.m_outcome.set(self.m_f());
            }
        } catch (...) {
            self.m_outcome.failure = std::current_exception();
        }
        self.arrive();
    }
    static void refuse(side_request& request) noexcept;
    void arrive() noexcept {
        scheduler* const on = m_context->scheduler;
        const std::coroutine_handle<> waiter = m_waiter;
        if (m_gate.fetch_sub(1, std::memory_order_acq_rel) == 1) on->post(waiter);
    }

    F& m_f;
    side_pool& m_pool;
    outcome<T> m_outcome;
    const task_context* m_context = nullptr;
    std::coroutine_handle<> m_waiter;
    std::atomic<int> m_gate{2};
    bool m_stopped = false;
    std::optional<stop_callback<on_stop>> m_on_stop;
};

/// What a request ends with that the closing pool refuses.
std::exception_ptr side_pool_closed() noexcept;

template <class F, class T>
void blocking_awaiter<F, T>::refuse(side_request& request) noexcept {
    auto& self = static_cast<blocking_awaiter&>(request);
    self.m_outcome.failure = side_pool_closed();
    self.arrive();
}

/// A reference stays one; what f returns by value or as an rvalue is kept by value.
template <class F>
using blocking_result = std::conditional_t<std::is_lvalue_reference_v<std::invoke_result_t<F&>>, std::invoke_result_t<F&>,
                                           std::remove_cvref_t<std::invoke_result_t<F&>>>;

/// `F` is a reference if the caller gave something named.
template <class F>
task<blocking_result<F>> run_blocking(F f, side_pool& on) {
    co_return co_await blocking_awaiter<std::remove_reference_t<F>, blocking_result<F>>(f, on);
}

}  // namespace detail

/// `std::string text = co_await blocking([] { return read_file(); })`: calls f on a thread of the process's side pool, and goes
/// on on its own scheduler with f's value or exception. For what would hold up a worker: files, DNS, locks of other
/// libraries, processes; also for what computes for long and should not compete with tasks.
///
/// The side pool has up to 64 threads, named "covey-block-0", …, started as they are needed; those without work for 5 s end. When
/// all are busy calls wait in line. So f must not wait for other calls of this kind, which may stand behind it. It may
/// wait for tasks, with sync_wait.
///
/// f cannot be interrupted: a stop request before f has started throws `stopped`, and f is never called; later ones are left
/// to f. At the end of the program (main has returned, or exit was called) calls in line are refused with errc::shut_down
/// and those that run are waited for: one that never ends keeps the program.
///
/// Throws errc::overloaded if the pool has no thread and the system gives it none, errc::no_peer if the awaiter has no
/// scheduler. A named f is used where it is and must outlive the await; a temporary is kept.
template <std::invocable F>
task<detail::blocking_result<F>> blocking(F&& f) {
    static_assert(!detail::is_task<std::remove_cvref_t<std::invoke_result_t<F&>>>,
                  "blocking() takes an ordinary function: await a task directly, or move it with starts_on");
    return detail::run_blocking<F>(std::forward<F>(f), detail::side_pool_of_process());
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/sched/impl/blocking.ipp>
#endif
