// The methods of actors: how they are called here, told, and served for other peers.
#pragma once

#include <covey/actor/detail/actor_call.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/method_calls.hpp>
#include <covey/call/context.hpp>
#include <covey/call/expose.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/detail/outcome.hpp>
#include <covey/task/detail/scope_tie.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>

#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey {

/// Methods of a class: `using runs_beside = covey::methods<&room::next>;` in it says that these run beside others, without having a turn. So they may wait for
/// long, as for what another method does; what they share with others the class has to guard itself.
template <auto... Ms>
struct methods {};

}  // namespace covey

namespace covey::detail {

template <auto M, class List>
inline constexpr bool is_among = false;
template <auto M, auto... Ms>
inline constexpr bool is_among<M, methods<Ms...>> =
    (std::is_same_v<std::integral_constant<decltype(M), M>, std::integral_constant<decltype(Ms), Ms>> || ...);
template <class Actor, auto M>
inline constexpr bool runs_beside = requires { requires is_among<M, typename Actor::runs_beside>; };

/// What a pointer to a member function says. `Ps`: without the context. `Actor` is the class itself where the method is that of a base.
template <class T, bool TakesContext, class R, class... Ps>
struct method_parts {
    using owner = T;
    using signature = basic_signature<TakesContext, R, Ps...>;
    using result = typename signature::result;
    using values = typename signature::values;
    using call_type = std::conditional_t<signature::gives_stream, result, task<result>>;
    static_assert(!signature::reads_stream,
                  "covey: an actor method cannot take a stream, which would block the actor while it is open: use batches");

    template <class Actor, auto M>
    static constexpr bool is_const =
        std::is_invocable_v<decltype(M), const Actor&, Ps...> || std::is_invocable_v<decltype(M), const Actor&, covey::context&, Ps...>;

    using calls = method_calls<signature, Ps...>;

    template <class Actor, auto M>
    static R thunk(void* instance, [[maybe_unused]] covey::context& about, Ps&&... args) {
        T& object = *static_cast<Actor*>(instance);
        using owner_mark = std::conditional_t<std::is_trivially_destructible_v<Actor>, actor_state*, scope_owner>;  // that owns no scope
        [[maybe_unused]] const owner_mark mark(about.actor());
        if constexpr (sliceable_result<R> && TakesContext) {
            return detail::whole_result((object.*M)(about, static_cast<Ps&&>(args)...));
        } else if constexpr (sliceable_result<R>) {
            return detail::whole_result((object.*M)(static_cast<Ps&&>(args)...));
        } else if constexpr (TakesContext) {
            return (object.*M)(about, static_cast<Ps&&>(args)...);
        } else {
            return (object.*M)(static_cast<Ps&&>(args)...);
        }
    }
    template <class Actor, auto M>
    static const typename calls::method& describe() noexcept {
        static constexpr
            typename calls::method one{{&typeid(Actor), is_const<Actor, M>, runs_beside<Actor, M>, raw_method_name<M>()}, &thunk<Actor, M>};
        return one;
    }

    /// What another peer calls, and for an actor with a name its own peer too. Builds match it by name.
    template <class Actor, auto M>
    static task<result> serve_method(covey::context& about, const actor_call& sent, Ps... args) {
        return calls::serve(&describe<Actor, M>(), &about, &sent.mine(), static_cast<Ps&&>(args)...);
    }
    template <class Actor, auto M>
    static typename calls::server server() noexcept {
        return call_target<fn_t<&serve_method<Actor, M>>>::erase({});
    }

    /// Of a letter; see letter::function.
    template <class Actor, auto M>
    static task<void> open(letter& l, actor_state* a) {
        return calls::open(describe<Actor, M>(), l, a);
    }
};

template <class M>
concept method_pointer = std::is_member_function_pointer_v<M>;
template <class M>
struct misplaced_method {
    static_assert(!method_pointer<M>, "covey: the method is a template argument: write a.call<&T::m>(args...), not a.call(&T::m, args...)");
};

template <class M>
struct method_of;
template <class T, class R, class... Ps>
struct method_of<R (T::*)(Ps...)> : method_parts<T, false, R, Ps...> {};
template <class T, class R, class... Ps>
struct method_of<R (T::*)(context&, Ps...)> : method_parts<T, true, R, Ps...> {};
template <class T, class R, class... Ps>
struct method_of<R (T::*)(Ps...) noexcept> : method_of<R (T::*)(Ps...)> {};
template <class T, class R, class... Ps, bool Nothrow>
struct method_of<R (T::*)(Ps...) const noexcept(Nothrow)> : method_of<R (T::*)(Ps...)> {};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_call.ipp>
#include <covey/actor/impl/actor_handle.ipp>
#include <covey/actor/impl/actor_scopes.ipp>
#include <covey/actor/impl/actor_shutdown.ipp>
#include <covey/actor/impl/actor_work.ipp>
#include <covey/actor/impl/method.ipp>
#include <covey/actor/impl/method_run.ipp>
#include <covey/actor/impl/method_stream.ipp>
#endif
