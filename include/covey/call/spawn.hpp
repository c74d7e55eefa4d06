// spawn(f, args...): a call that begins at once, and a future for its result.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/call/trace.hpp>
#include <covey/task/future.hpp>

#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

/// As awaited_call, for who may go on and lose what the arguments refer to.
template <class Signature>
struct begun_call : awaited_call<Signature> {
    static constexpr bool outlives_arguments = true;
};

/// Runs `t` beside `caller`, with its trace but not its deadline, until it has ended or the future is destroyed. The caller may end before: nothing
/// of its context is used, and the end of the peer waits for t.
/// `as_control`: t runs no user code, and begins even if the caller then holds the last worker.
/// `is_part_of_caller`: the caller waits for t even without awaiting the future.
template <class T>
future<T> begin_beside(call_service& service, const task_context& caller, task<T> t, bool as_control, bool is_part_of_caller = false) {
    task_context context = as_control ? service.services().control_context() : service.root_context();
    context.ancestry = caller.ancestry;
    context.job = caller.job;
    if (caller.trace != nullptr) t = traced(std::move(t), *caller.trace);
    const std::uint64_t parent = caller.ancestry.holder();
    const bool is_linked = parent != 0 && !is_part_of_caller;
    if (is_linked) context.ancestry.set_holder(new_holder_id(service));
    auto begun = make_future<T>(context);
    unique_function<bool()> is_awaited;
    if (is_linked) is_awaited = [state = begun.second.state] { return state->is_awaited(); };
    task<void> running = std::move(begun.second)(std::move(t));
    service.run_detached(is_linked ? run_linked_to(parent, std::move(is_awaited), std::move(running)) : std::move(running), context);
    return std::move(begun.first);
}

}  // namespace detail

/// `auto sum = spawn(f, args...); … int n = co_await std::move(sum);`: calls f as `remote` does, without waiting for the first await. Destroying
/// the future cancels the call, which has no deadline but that of its options. In a coroutine that runs on a peer; elsewhere it throws errc::no_peer. What the call throws is thrown
/// where the future is awaited. @{
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto spawn(call_options options, F&& f, Args&&... args) {
    auto call = detail::start_remote<detail::begun_call, std::decay_t<F>>(options, f, std::forward<Args>(args)...);
    static_assert(!detail::is_stream<decltype(call)>, "covey: spawn() cannot call a function that returns a stream: use remote_stream()");
    const task_context* const running = detail::running_context();
    const task_context caller = running != nullptr ? *running : task_context{};
    constexpr bool writes_stream = detail::call_target<std::decay_t<F>, Args...>::signature::reads_stream;
    return detail::begin_beside(detail::calls_of(caller), caller, std::move(call), !writes_stream);
}
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto spawn(F&& f, Args&&... args) {
    return spawn(call_options{}, std::forward<F>(f), std::forward<Args>(args)...);
}
/// @}

}  // namespace covey
