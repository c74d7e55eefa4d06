// Work that must finish although its caller is cancelled.
#pragma once

#include <covey/task/scope.hpp>
#include <covey/task/task.hpp>

#include <utility>

namespace covey::tune::detail {

/// Runs a task without the caller's stop token and deadline.
inline task<void> shielded(task<void> work) {
    task_context context = co_await get_context();
    context.stop = {};
    context.deadline = never;
    scope running(context);
    running.spawn(std::move(work));
    co_await running.join();
}

}  // namespace covey::tune::detail
