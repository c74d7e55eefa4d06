// What a method of a deployment takes and returns, as one caller sees it.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/result.hpp>
#include <covey/serve/detail/model.hpp>
#include <covey/wire/held_view.hpp>

#include <span>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::serve::detail {

template <auto M, class List>
inline constexpr bool is_listed = false;
template <auto M, auto... Ms>
inline constexpr bool is_listed<M, methods<Ms...>> = (std::is_same_v<methods<M>, methods<Ms>> || ...);

template <class T>
concept has_batches = requires { typename T::batched; };
template <class T, auto M>
concept batched_method = is_listed<M, typename T::batched>;
template <class T, auto M>
concept concurrent_method = is_listed<M, typename T::runs_beside>;

/// Converts an argument to a value that owns its data.
template <class Parameter, class Arg>
wire::owned_t<Parameter> to_owned(Arg&& arg) {
    if constexpr (std::is_convertible_v<Arg, wire::owned_t<Parameter>>) {
        return static_cast<wire::owned_t<Parameter>>(std::forward<Arg>(arg));
    } else {
        const Parameter view = arg;
        return wire::owned_t<Parameter>(view.begin(), view.end());
    }
}

template <class R, class... Ps>
struct call_shape : result_traits<std::decay_t<R>> {
    static_assert(((!std::is_lvalue_reference_v<Ps> || std::is_const_v<std::remove_reference_t<Ps>>) && ...),
                  "covey: a parameter is a non-const reference: the caller would not see the changes. Return the value instead");
    static_assert((std::is_copy_constructible_v<std::decay_t<Ps>> && ...),
                  "covey: a deployment's parameters must be copyable, because a request may be sent again");
    static_assert(((!std::is_reference_v<Ps> || std::is_same_v<std::decay_t<Ps>, wire::owned_t<std::decay_t<Ps>>>) && ...),
                  "covey: take a span or a string_view by value");
    static constexpr bool takes_context = false;
    using arguments = std::tuple<wire::owned_t<std::decay_t<Ps>>...>;
    template <class... Args>
    static constexpr bool accepts = std::is_invocable_v<void (*)(std::decay_t<Ps>...), Args...>;
    template <class... Args>
    static arguments own(Args&&... args) {
        wire::detail::refuse_sliced_in(std::type_identity<arguments>(), args...);
        return covey::detail::values_at_call<arguments>(to_owned<std::decay_t<Ps>>(std::forward<Args>(args))...);
    }
};
template <class R, class... Ps>
struct call_shape<R, context&, Ps...> : call_shape<R, Ps...> {
    static constexpr bool takes_context = true;
};

template <class R, class... Ps>
call_shape<R, Ps...> shape_of(R (*)(Ps...));
template <class T, class R, class... Ps>
call_shape<R, Ps...> shape_of(R (T::*)(Ps...));
template <class T, class R, class... Ps>
call_shape<R, Ps...> shape_of(R (T::*)(Ps...) const);
template <auto M>
using declared = decltype(shape_of(M));

template <class Results, class Arguments>
struct batch_shape {
    static_assert(sizeof(Arguments) == 0,
                  "covey: a batched method takes one std::span<const X> and returns a std::vector, or a task of one");
};
template <class R, class X>
struct batch_shape<std::vector<R>, std::tuple<std::vector<X>>> : call_shape<R, X> {};
template <class R, class X>
struct batch_shape<std::vector<result<R>>, std::tuple<std::vector<X>>> : call_shape<R, X> {};

template <class T, auto M>
using method =
    std::conditional_t<batched_method<T, M>, batch_shape<typename declared<M>::value, typename declared<M>::arguments>, declared<M>>;

template <class T, auto M>
using reply_of = reply<std::conditional_t<std::is_void_v<typename method<T, M>::value>, bool, typename method<T, M>::value>>;

/// Calls M, which is a member of T or a function.
template <class T, auto M, class... Args>
decltype(auto) invoke_method(model& any, [[maybe_unused]] context& about, Args&&... args) {
    [[maybe_unused]] T& object = static_cast<model_of<T>&>(any).object;
    constexpr bool is_member = std::is_member_function_pointer_v<decltype(M)>;
    if constexpr (is_member && declared<M>::takes_context) {
        return (object.*M)(about, std::forward<Args>(args)...);
    } else if constexpr (is_member) {
        return (object.*M)(std::forward<Args>(args)...);
    } else if constexpr (declared<M>::takes_context) {
        return M(about, std::forward<Args>(args)...);
    } else {
        return M(std::forward<Args>(args)...);
    }
}
template <class T, auto M>
auto apply_method(model& any, context& about, typename method<T, M>::arguments& values) {
    return std::apply([&](auto&... each) { return invoke_method<T, M>(any, about, std::move(each)...); }, values);
}

}  // namespace covey::serve::detail
