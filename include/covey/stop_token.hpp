// std::stop_token: it cancels a task, and a function or an actor's method can take one first. Optional: covey.hpp does not include it.
#pragma once

#include <covey/actor/detail/method.hpp>
#include <covey/call/expose.hpp>
#include <covey/object/detail/object_call.hpp>
#include <covey/task/detail/ordered_task.hpp>

#include <concepts>
#include <memory>
#include <stop_token>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

template <class T>
task<T> run_until_stop(task<T> work, std::stop_token token) {
    task_context inner = co_await get_context();
    stop_source source(inner.stop);
    inner.stop = source.get_token();
    const std::stop_callback forward(std::move(token), stop_forwarder<stop_source>{&source});
    co_return co_await with_context(work, inner);
}

template <>
struct made_of_context<std::stop_token> {
    struct link {
        explicit link(stop_token from) : forward(from, stop_forwarder<std::stop_source>{&source}) {}

        std::stop_source source;
        stop_callback<stop_forwarder<std::stop_source>> forward;
    };

    static std::stop_token make(const context& call, std::shared_ptr<void>& kept) {
        if (kept == nullptr) kept = std::make_shared<link>(call.stop_token());
        return static_cast<link*>(kept.get())->source.get_token();
    }
};

// Such a function is called as one that takes a context, which converts to the token.
template <class P>
concept standard_token = std::same_as<P, std::stop_token> || std::same_as<P, const std::stop_token&>;

template <class R, standard_token Token, class... Ps>
struct signature<R, Token, Ps...> : basic_signature<true, R, Ps...> {
    static_assert(!std::is_reference_v<Token> || !(is_task<R> || is_stream<R>),
                  "covey: a coroutine must take its std::stop_token by value");
};
template <class T, class R, standard_token Token, class... Ps>
struct method_of<R (T::*)(Token, Ps...)> : method_parts<T, true, R, Ps...> {
    static_assert(!std::is_reference_v<Token> || !is_task<R>, "covey: a coroutine must take its std::stop_token by value");
    static_assert(!is_stream<R>, "covey: a method that returns a stream has a token for each item: use co_await get_stop_token()");
};
template <class R, class T, standard_token Token, class... Ps>
struct with_object<R, T, Token, Ps...> : with_object<R, T, context&, Ps...> {};
template <class F, class R, standard_token Token, class... Ps>
struct putting_of<F, R(Token, Ps...)> : putting_of<F, R(context&, Ps...)> {};

}  // namespace detail

/// `co_await stop_when(remote(f, x), token)`: awaits a task or another awaitable, and asks it to stop once the token is stopped. It then
/// usually throws `stopped`. The awaiter's own stop request reaches it too.
template <detail::awaitable Awaitable>
task<detail::await_result<Awaitable>> stop_when(Awaitable&& wait, std::stop_token token) {
    auto inner = detail::alternative(std::forward<Awaitable>(wait));
    detail::order_ticket* const ticket = detail::ticket_of(inner);
    return detail::as_ordered(detail::run_until_stop(std::move(inner), std::move(token)), ticket);
}

}  // namespace covey
