#pragma once

#include <covey/task/detail/race.hpp>
#include <covey/task/timeout.hpp>

#include <exception>

namespace covey::detail {

COVEY_INLINE void throw_spent_deadline() {
    throw error(errc::timed_out, "the call was not made, because its deadline is negative or not a number; zero means no deadline");
}

/// `stopped` means that the limit was reached if it was the timer that asked for the stop.
[[noreturn]] inline void rethrow_as_timeout(const std::exception_ptr& failure, bool timer_asked, duration limit) {
    try {
        std::rethrow_exception(failure);
    } catch (const stopped&) {
        if (!timer_asked) throw;
        throw error(errc::timed_out,
                    "no result within " + std::to_string(std::chrono::duration_cast<std::chrono::milliseconds>(limit).count()) + " ms");
    }
}

COVEY_INLINE task<void> run_with_timeout(untyped_task inner, duration limit, bool is_deadline) {
    if (is_deadline && limit < duration::zero()) throw_spent_deadline();
    const task_context& outer = co_await get_context();
    if (outer.scheduler == nullptr)
        throw error(errc::no_peer, "timeout() needs a scheduler: run the coroutine with sync_wait(...) or on a peer");
    wait_source source(outer.stop, wait_source::contender_of(outer.stop));
    stop_timer watchdog(*outer.scheduler, source);
    task_context context = outer;
    context.stop = source.get_token();
    const time_point end = after(outer.scheduler->now(), limit);
    context.deadline = std::min(outer.deadline, end);
    watchdog.arm(end);
    std::exception_ptr failure;
    try {
        co_await inner.under(context);
    } catch (...) {
        failure = std::current_exception();
    }
    co_await watchdog.join();
    if (failure) rethrow_as_timeout(failure, watchdog.has_fired() && !outer.stop.stop_requested(), std::max(limit, duration::zero()));
}

}  // namespace covey::detail
