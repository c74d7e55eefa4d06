// Waits as tasks, for when_any and timeout.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/task.hpp>
#include <covey/task/when_any.hpp>

namespace covey::serve::detail {

inline task<void> wait_for(event* flag) { co_await flag->wait(); }
inline task<void> sleep_for(duration time) { co_await schedule_after(time); }
/// Returns when the flag is set or the time has passed.
inline task<void> wait_for(event* flag, duration time) { co_await when_any(wait_for(flag), sleep_for(time)); }

}  // namespace covey::serve::detail
