// background<T>: tasks and timers that belong to an actor.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/detail/actor_work.hpp>
#include <covey/call/context.hpp>
#include <covey/core/time.hpp>
#include <covey/task/task.hpp>

#include <concepts>
#include <memory>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey {

/// Starts work that belongs to an actor of the class T, usually in `on_start`, so that it starts again after a restart:
/// `void on_start(covey::context& ctx) { covey::background<batcher>(ctx).every<&batcher::flush>(1s); }`.
///
/// The work inherits no deadline, cancellation or chain of calls. It is asked to stop after `on_stop`, and the instance is destroyed only
/// when it has ended, except for a task that stops the actor itself. It keeps the actor from being passivated, but not alive. Copies refer to the same instance, and cannot be sent to
/// other peers. Thread-safe.
template <class T>
    requires std::is_class_v<T>
class background {
public:
    /// Takes the context of `on_start` or of a method. Throws errc::bad_argument if that is not of an actor of the class T.
    explicit background(const context& of_method) : m_work(detail::actor_work::of(of_method, typeid(T))) {}

    /// Starts a task that runs concurrently with the methods, so it must reach the actor's state through `call`. An exception that it
    /// throws is logged, and so is its cancellation, unless it catches `stopped`. Does nothing once the instance has ended.
    void spawn(task<void> work) const { m_work->spawn(std::move(work), true); }

    /// Runs a method without arguments after each period, counted from the end of the last run. An exception is logged, and the timer
    /// continues. Timers end when the job's main coroutine returns. Throws errc::bad_argument unless the period is positive.
    template <auto M>
        requires std::is_member_function_pointer_v<decltype(M)>
    void every(time_span period) const {
        m_work->repeat(period, &tick<M>);
    }

    /// Runs a method of this instance between the others, as `actor<T>::call` does, and waits until its changes are replicated. It is
    /// never repeated. Once the instance has ended, it throws `stopped` in a background task, and errc::actor_lost elsewhere.
    template <auto M, class... Args>
        requires std::is_member_function_pointer_v<decltype(M)>
    task<typename detail::method_of<decltype(M)>::result> call(Args&&... args) const {
        return start<M>(m_work, std::forward<Args>(args)...);
    }

private:
    template <auto M, class... Args>
    static auto start(std::shared_ptr<detail::actor_work> work, Args&&... args) {
        using method = detail::method_of<decltype(M)>;
        static_assert(std::is_base_of_v<typename method::owner, T>, "covey: this method does not belong to the actor's class");
        static_assert(method::signature::arity == sizeof...(Args), "covey: wrong number of arguments for this actor method");
        static_assert(!method::signature::gives_stream && !detail::runs_beside<T, M>,
                      "covey: background work cannot call a streaming method, or one in runs_beside");
        auto values = detail::values_at_call<typename method::values>(std::forward<Args>(args)...);
        return method::calls::call_own(std::move(work), &method::template describe<T, M>(), std::move(values));
    }
    template <auto M>
    static task<void> tick(std::shared_ptr<detail::actor_work> work) {
        return detail::without_result(start<M>(std::move(work)));
    }

    std::shared_ptr<detail::actor_work> m_work;
};

}  // namespace covey
