// Waits as tasks, for when_any and timeout.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/task.hpp>
#include <covey/task/when_any.hpp>

namespace covey::serve::detail {

inline task<void> wait_for(event* flag) { co_await flag->wait(); }
inline task<void> sleep_for(duration time) { co_await schedule_after(time); }
/// Returns when the flag is set or the time has passed.
inline task<void> wait_for(event* flag, duration time) { co_await when_any(wait_for(flag), sleep_for(time)); }

/// For background work on behalf of requests, which are still served after peer::request_stop. A closing peer cancels the requests.
inline task<void> without_stop(task<void> work) {
    task_context unstoppable = co_await get_context();
    unstoppable.stop = stop_token();
    co_await covey::detail::with_context(work, unstoppable);
}

}  // namespace covey::serve::detail
