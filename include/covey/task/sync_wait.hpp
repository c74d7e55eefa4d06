// sync_wait: the way from an ordinary thread into a coroutine and back.
#pragma once

#include <covey/task/detail/as_task.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

/// What the end of the task that a thread waits for continues with.
class sync_wait_event : public work_item {
public:
    /// Throws errc::deadlock_suspected if this thread is the last one of `on` that could run the task.
    explicit sync_wait_event(scheduler& on);
    sync_wait_event(const sync_wait_event&) = delete;
    sync_wait_event& operator=(const sync_wait_event&) = delete;
    ~sync_wait_event();
    void wait();

private:
    struct state;
    void notify() noexcept;
    state& get() noexcept;

    alignas(16) std::byte m_room[160];  // for a state: mutex and condition, whose headers take long to compile
};

}  // namespace detail

/// Runs a task under `context` (its scheduler must not be null and must outlive the call) and blocks this thread until it
/// has ended; gives its value or throws its exception, `stopped` included. On a worker of that scheduler it blocks the worker, and
/// throws errc::deadlock_suspected if all others are blocked in the same way.
template <class T>
T sync_wait(const task_context& context, task<T> t) {
    detail::sync_wait_event done(*context.scheduler);
    detail::root_task<T> root(std::move(t));
    context.scheduler->post(root.bind(done.handle(), context));
    done.wait();
    return root.result();
}

/// The same on a scheduler, with no stop token, deadline or peer.
template <class T>
T sync_wait(scheduler& on, task<T> t) {
    task_context context;
    context.scheduler = &on;
    return sync_wait(context, std::move(t));
}

/// For awaitables that are no tasks, such as when_all(...).
template <class Awaitable>
    requires(!detail::is_task<std::remove_cvref_t<Awaitable>>)
auto sync_wait(scheduler& on, Awaitable&& awaitable) {
    return sync_wait(on, detail::as_task(std::forward<Awaitable>(awaitable)));
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/task/impl/sync_wait.ipp>
#endif
