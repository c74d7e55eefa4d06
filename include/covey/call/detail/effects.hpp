// Keeps the default retries of a call from repeating what others have seen.
//
// Before its first effect, such as a change of an actor, an attempt asks for a permit from each caller that would retry it. A caller
// either grants that and never retries the call, or has already replaced the attempt and refuses.
#pragma once

#include <covey/core/config.hpp>
#include <covey/task/context.hpp>
#include <covey/task/task.hpp>

namespace covey::detail {

/// Precondition: the context has an attempt.
bool lacks_permit(const task_context& context) noexcept;

/// Returns true if a coroutine must await `permit_effect` before it has an effect.
inline bool is_guarded(const task_context& context) noexcept { return context.ancestry.attempt && lacks_permit(context); }

/// Gets the permit for the awaiting coroutine's attempt. Throws `stopped` if that was replaced, and as a call if a caller cannot be asked.
/// `limit`: as call_options::deadline.
task<void> permit_effect(duration limit = {});

/// Awaits work that may be repeated, whatever it changes.
template <class T>
task<T> unguarded(task<T> work) {
    task_context context = co_await get_context();
    context.ancestry.attempt = {};
    co_return co_await with_context(work, context);
}

}  // namespace covey::detail

// What is behind this comes with remote.hpp.
