// spawn_object(f, args...): calls that take each other's results. Also lets remote() and spawn() take an object for a value.
#pragma once

#include <covey/object/detail/flow_call.hpp>
#include <covey/object/object_future.hpp>

#include <tuple>
#include <utility>

namespace covey {

/// Starts a call as `spawn` does, and returns an object_future for its result, which stays on the peer that computes it. An argument may be
/// an object_future<T>, an object<T> or a moved future<T> where f takes a T; the call starts when all of them exist. A lost result is
/// recomputed if the options allow retries. The peers must run the same program. Throws errc::no_peer outside a peer's coroutine. @{
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto spawn_object(call_options options, const F& f, Args&&... args) {
    auto call = detail::flow_starter<std::decay_t<F>>::template build<detail::flow_mode::stored>(options, f, std::forward<Args>(args)...);
    return object_future<detail::flow_result_of<F, Args...>>(detail::flow_output{std::move(call).spawn(), 0});
}

template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto spawn_object(const F& f, Args&&... args) {
    return spawn_object(call_options{}, f, std::forward<Args>(args)...);
}
/// @}

/// The same for a function that returns a pair, tuple or array. Returns a std::tuple with an object_future for each element. @{
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto spawn_objects(call_options options, const F& f, Args&&... args) {
    using result = detail::flow_result_of<F, Args...>;
    static_assert(
        requires { std::tuple_size<result>::value; }, "covey: spawn_objects() needs a function that returns a pair, tuple or array");
    auto call = detail::flow_starter<std::decay_t<F>>::template build<detail::flow_mode::split>(options, f, std::forward<Args>(args)...);
    const auto demand = std::move(call).spawn();
    return [&]<std::size_t... I>(std::index_sequence<I...>) {
        return std::make_tuple(object_future<std::tuple_element_t<I, result>>(detail::flow_output{demand, I})...);
    }(std::make_index_sequence<std::tuple_size_v<result>>());
}

template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto spawn_objects(const F& f, Args&&... args) {
    return spawn_objects(call_options{}, f, std::forward<Args>(args)...);
}
/// @}

}  // namespace covey
