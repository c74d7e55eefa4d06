// Ends the program when a scope or fork is destroyed before its tasks, and shows the exception that caused that.
#pragma once

#include <covey/task/work.hpp>

#include <cstdio>
#include <cstdlib>
#include <exception>

namespace covey::detail {

/// Set while an exception that has passed unjoined tasks is on its way to a handler.
inline constinit thread_local bool is_aborting = false;

/// Prints the message and aborts. A destructor cannot read the exception that is unwinding the stack, so in that case this returns, and
/// the program ends when the exception leaves the coroutine or, if the coroutine catches it, when that suspends.
[[gnu::cold]] COVEY_NOINLINE inline void abort_unjoined(const char* message) noexcept {
    if (is_aborting) return;
    std::fputs(message, stderr);
    thread_state& thread = this_thread_state();
    if (std::uncaught_exceptions() == 0 || thread.next != thread_state::nothing) std::abort();
    static work_item last_step([](work_item*) { std::abort(); });
    thread.leave_to_loop(last_step.handle());
    is_aborting = true;
}

/// In the handler of a coroutine: completes `abort_unjoined`.
inline void abort_if_unjoined() noexcept {
    if (!is_aborting) [[likely]]
        return;
    try {
        throw;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "covey: this exception skipped the join: %s\n", e.what());
    } catch (...) {
        std::fputs("covey: a cancellation, or an exception that is no std::exception, skipped the join\n", stderr);
    }
    std::abort();
}

}  // namespace covey::detail
