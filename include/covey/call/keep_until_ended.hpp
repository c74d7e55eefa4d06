// keep_until_ended: keeps a value alive for as long as an abandoned call still runs.
#pragma once

#include <covey/task/detail/as_task.hpp>
#include <covey/task/detail/call_keeper.hpp>
#include <covey/task/detail/ordered_task.hpp>
#include <covey/task/detail/untyped_task.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <utility>

namespace covey {

namespace detail {

/// Runs `inner` so that the calls that it abandons, and the streams that it opens, share `keeper`.
task<void> run_with_keeper(untyped_task inner, std::shared_ptr<call_keeper> keeper);

template <class T>
task<T> keeping_task(task<T> inner, std::shared_ptr<call_keeper> keeper) {
    slot<T> result;
    task<void> running = run_with_keeper(untyped_task(std::move(inner), result), std::move(keeper));
    co_await std::move(running);
    co_return result.value();
}

}  // namespace detail

/// `co_await keep_until_ended(remote(...), permit)`: awaits a call, or the first `next()` of a remote stream, and returns its result. A
/// caller that times out or is cancelled continues at once, while another peer may still run the function. `value` then lives until that
/// peer has answered or is lost, so a `load_balancer` can count the request until then. Its destructor may run on any thread, and must not
/// block.
template <detail::awaitable Awaitable>
task<detail::await_result<Awaitable>> keep_until_ended(Awaitable&& call, std::shared_ptr<const void> value) {
    auto inner = detail::alternative(std::forward<Awaitable>(call));
    detail::order_ticket* const ticket = detail::ticket_of(inner);
    return detail::as_ordered(detail::keeping_task(std::move(inner), std::make_shared<detail::call_keeper>(std::move(value))), ticket);
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/keep_until_ended.ipp>
#endif
