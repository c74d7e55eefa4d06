// shield: protects a section from cancellation.
#pragma once

#include <covey/core/time.hpp>
#include <covey/task/detail/as_task.hpp>
#include <covey/task/detail/ordered_task.hpp>
#include <covey/task/detail/untyped_task.hpp>
#include <covey/task/task.hpp>

#include <coroutine>
#include <utility>

namespace covey {

namespace detail {

/// `frame` is that of the task that `shield` returned.
task<void> run_shielded(untyped_task inner, duration grace, const void* frame);

/// Returns the address of the awaiting coroutine's frame.
struct own_frame {
    bool await_ready() const noexcept { return false; }
    bool await_suspend(std::coroutine_handle<> self) noexcept {
        address = self.address();
        return false;
    }
    const void* await_resume() const noexcept { return address; }

    const void* address = nullptr;
};

template <class T>
task<T> shield_task(task<T> inner, duration grace) {
    slot<T> value;
    const void* const frame = co_await own_frame();
    co_await run_shielded(untyped_task(std::move(inner), value), grace, frame);
    co_return value.value();
}

}  // namespace detail

/// `co_await shield(commit())`: awaits a task or another awaitable without the caller's stop token and deadline, and returns its result.
/// If the caller was asked to stop meanwhile, its next wait throws `stopped`. With `grace`, a stop request reaches the section after
/// that delay. A `timeout` inside the section works as usual. As an argument of `when_any`, the section either wins or never starts.
template <detail::awaitable Awaitable>
task<detail::await_result<Awaitable>> shield(Awaitable&& section, time_span grace = duration::max()) {
    auto inner = detail::alternative(std::forward<Awaitable>(section));
    detail::order_ticket* const ticket = detail::ticket_of(inner);
    return detail::as_ordered(detail::shield_task(std::move(inner), grace), ticket);
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/task/impl/shield.ipp>
#endif
