// A wait for an event with a time limit.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/task.hpp>
#include <covey/task/when_any.hpp>

namespace covey::serve::detail {

/// Returns when the flag is set or the time has passed.
inline task<void> wait_for(event* flag, duration time) { co_await when_any(flag->wait(), schedule_after(time)); }

}  // namespace covey::serve::detail
