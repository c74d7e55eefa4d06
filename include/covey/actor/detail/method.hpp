// The methods of actors: how they are called here, told, and served for other peers.
#pragma once

#include <covey/actor/detail/actor_call.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/call/context.hpp>
#include <covey/call/expose.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/detail/outcome.hpp>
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
constexpr bool find_beside() {
    if constexpr (requires { typename Actor::runs_beside; }) {
        return is_among<M, typename Actor::runs_beside>;
    } else {
        return false;
    }
}
template <class Actor, auto M>
inline constexpr bool runs_beside = find_beside<Actor, M>();

/// Encodes a result for a caller that asks again.
template <class T>
void write_answer(encoded_value& out, const T& value) {
    const writing_handles inner;
    wire::encode(out.bytes, value);
    out.inner = inner.written();
}
template <class T>
T read_answer(const method_outcome& saved) {
    const reading_handles inner(nullptr);
    return wire::decode<T>(as_bytes_view(saved.bytes));
}

/// In a handler: what a method threw, as its caller gets it. `is_here`: he runs on the same peer, and sees what he would of another one.
[[noreturn]] void rethrow_from_method(peer_id self, bool is_here);

/// Runs a method of a turn that is held: `use(instance, context)` gives its task. `is_here`: see above.
template <class R, class Actor, class Use>
task<typename unwrap_task<R>::type> use_in_turn(actor_state& a, Actor& instance, const actor_turn* outer, peer_id caller, bool is_here,
                                                bool has_turn, Use use) {
    const actor_turn turn{.outer = outer, .actor = &a, .number = has_turn ? a.begin_turn() : 0, .before = nullptr};
    task_context inner = co_await get_context();
    inner.turn = has_turn ? &turn : outer;
    covey::context about(caller, a.home().self(), inner);
    a.show_resources(about);
    const std::optional<core_loan> loan = a.nest_calls(inner);
    try {
        R running = use(instance, about);
        co_return co_await with_context(running, inner);
    } catch (...) {
        rethrow_from_method(a.home().self(), is_here);
    }
}

/// The same of an actor with a name: once, however often it is called for.
template <class Actor, class R, method_kind Kind, class Use>
task<std::decay_t<typename unwrap_task<R>::type>> serve_named(peer_id caller, actor_call& call, const Use& use) {
    using result = std::decay_t<typename unwrap_task<R>::type>;
    std::optional<value_or_monostate<result>> value;  // if it runs this time
    const auto run = [&](void* instance, covey::context& about, [[maybe_unused]] encoded_value& written) -> task<void> {
        if constexpr (is_task<R> && std::is_void_v<result>) {
            co_await use(*static_cast<Actor*>(instance), about);
        } else if constexpr (is_task<R>) {
            value.emplace(co_await use(*static_cast<Actor*>(instance), about));
        } else if constexpr (std::is_void_v<result>) {
            use(*static_cast<Actor*>(instance), about);
        } else {
            value.emplace(use(*static_cast<Actor*>(instance), about));
        }
        if constexpr (Kind == method_kind::changes && !std::is_void_v<result>) write_answer(written, *value);
        co_return;
    };
    const method_outcome before = co_await call.deliver(caller, typeid(Actor), Kind, named_method(run));
    if constexpr (!std::is_void_v<result>) {
        if (value) co_return std::move(*value);
        co_return read_answer<result>(before);
    }
}

/// Copies what a method's result shares with the actor, before the next method can change it.
template <class T>
task<T> unshare_result(task<T> running) {
    T value = co_await std::move(running);
    wire::detail::unshare(value);
    co_return value;
}
template <class T>
T unshare_result(T value) {
    wire::detail::unshare(value);
    return value;
}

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

    template <auto M>
    static R invoke(T& instance, covey::context& about, values& arguments) {
        const auto bound = [&instance](auto&&... each) -> R { return (instance.*M)(std::forward<decltype(each)>(each)...); };
        return signature::invoke(bound, about, arguments);
    }

    static constexpr bool copies_result = wire::detail::may_share<result> && (!is_task<R> || std::is_same_v<R, task<result>>);

    template <auto M>
    static decltype(auto) invoke_owned(T& instance, covey::context& about, values& arguments) {
        if constexpr (copies_result) {
            return detail::unshare_result(invoke<M>(instance, about, arguments));
        } else {
            return invoke<M>(instance, about, arguments);
        }
    }

    /// `arguments` outlive it.
    template <class Actor, auto M>
    static task<result> call_here(std::shared_ptr<actor_state> a, values arguments) {
        wire::detail::unshare_each(arguments);
        bool has_own_turn = true;
        if (std::shared_ptr<actor_place> place = a->enter_call()) has_own_turn = co_await a->wait(std::move(place), true);
        held_turn turn(*a, has_own_turn);
        auto& instance = *static_cast<Actor*>(a->instance());
        [[maybe_unused]] const std::conditional_t<runs_beside<Actor, M>, company, no_company> beside(*a, turn);
        const task_context& around = co_await get_context();
        const peer_id self = a->home().self();
        if constexpr (is_task<R>) {
            const auto use = [&arguments](Actor& of, covey::context& about) { return invoke_owned<M>(of, about, arguments); };
            co_return co_await use_in_turn<R>(*a, instance, around.turn, self, true, !runs_beside<Actor, M>, use);
        } else {
            covey::context about(self, self, around);
            a->show_resources(about);
            try {
                co_return invoke_owned<M>(instance, about, arguments);
            } catch (...) {
                rethrow_from_method(self, true);
            }
        }
    }

    /// What another peer calls, and for an actor with a name its own peer too.
    template <class Actor, auto M>
    static task<result> serve_method(covey::context& about, const actor_call& sent, Ps... args) {
        actor_call& call = sent.mine();
        const auto use = [&](Actor& of, [[maybe_unused]] covey::context& inner) -> std::conditional_t<copies_result, std::decay_t<R>, R> {
            if constexpr (copies_result && TakesContext) {
                return detail::unshare_result((of.*M)(inner, static_cast<Ps&&>(args)...));
            } else if constexpr (copies_result) {
                return detail::unshare_result((of.*M)(static_cast<Ps&&>(args)...));
            } else if constexpr (TakesContext) {
                return (of.*M)(inner, static_cast<Ps&&>(args)...);
            } else {
                return (of.*M)(static_cast<Ps&&>(args)...);
            }
        };
        if (call.is_named()) [[unlikely]] {
            constexpr method_kind kind = !is_const<Actor, M>     ? method_kind::changes
                                         : runs_beside<Actor, M> ? method_kind::reads_beside
                                                                 : method_kind::reads;
            task<result> named = serve_named<Actor, R, kind>(about.caller(), call, use);
            co_return co_await std::move(named);
        }
        if (call.has_to_wait()) co_await call.wait();
        actor_state& a = call.begin(typeid(Actor));
        held_turn turn(a, call.has_own_turn());
        auto& instance = *static_cast<Actor*>(a.instance());
        [[maybe_unused]] const std::conditional_t<runs_beside<Actor, M>, company, no_company> beside(a, turn);
        if constexpr (is_task<R>) {
            const actor_turn before = call.before();
            co_return co_await use_in_turn<R>(a, instance, &before, about.caller(), false, !runs_beside<Actor, M>, use);
        } else {
            a.show_resources(about);
            try {
                co_return use(instance, about);
            } catch (...) {
                rethrow_from_method(a.home().self(), false);
            }
        }
    }

    /// Of a letter; see letter::function.
    template <class Actor, auto M>
    static task<void> open(letter& l, actor_state* a) {
        auto kept = written_letter<letter_values<values>>::take(l);
        if (a == nullptr) return {};
        if constexpr (is_task<R>) {
            return run_told<Actor, M>(*a, std::move(kept));
        } else {
            const task_context& around = a->home().calls()->root_context();
            covey::context about(a->home().self(), a->home().self(), around);
            a->show_resources(about);
            static_cast<void>(invoke<M>(*static_cast<Actor*>(a->instance()), about, in_letter(kept)));
            return {};
        }
    }

private:
    static values& in_letter(values& kept) noexcept { return kept; }
    static values& in_letter(std::unique_ptr<values>& kept) noexcept { return *kept; }

    template <class Actor, auto M, class Kept>
    static task<void> run_told(actor_state& a, Kept kept) {
        covey::context about(a.home().self(), a.home().self(), co_await get_context());
        a.show_resources(about);
        static_cast<void>(co_await invoke<M>(*static_cast<Actor*>(a.instance()), about, in_letter(kept)));
    }
};

template <class M>
struct method_of;
template <class T, class R, class... Ps>
struct method_of<R (T::*)(Ps...)> : method_parts<T, false, R, Ps...> {};
template <class T, class R, class... Ps>
struct method_of<R (T::*)(context&, Ps...)> : method_parts<T, true, R, Ps...> {};
template <class T, class R, class... Ps>
struct method_of<R (T::*)(Ps...) noexcept> : method_of<R (T::*)(Ps...)> {};
template <class T, class R, class... Ps>
struct method_of<R (T::*)(Ps...) const> : method_of<R (T::*)(Ps...)> {};
template <class T, class R, class... Ps>
struct method_of<R (T::*)(Ps...) const noexcept> : method_of<R (T::*)(Ps...)> {};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_call.ipp>
#include <covey/actor/impl/method.ipp>
#include <covey/actor/impl/method_stream.ipp>
#endif
