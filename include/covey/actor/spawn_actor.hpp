// spawn_actor<T>(args...): makes an actor, here or on another peer.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/actor_options.hpp>
#include <covey/actor/detail/actor_maker.hpp>
#include <covey/actor/detail/tenure.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/options.hpp>
#include <covey/call/remote.hpp>

#include <concepts>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

template <class... Args>
inline constexpr bool begins_with_options = false;
template <class First, class... Args>
inline constexpr bool begins_with_options<First, Args...> =
    std::same_as<std::decay_t<First>, call_options> || std::same_as<std::decay_t<First>, actor_options>;

/// As constructor arguments are kept and travel.
template <class Arg>
using constructor_argument =
    std::conditional_t<std::is_convertible_v<Arg, std::string_view> && !std::is_class_v<std::decay_t<Arg>>, std::string, std::decay_t<Arg>>;

/// Copies or moves them. Warns of a derived object behind a reference to its base.
template <class... Args>
std::tuple<constructor_argument<Args>...> constructor_arguments(Args&&... args) {
    (wire::detail::refuse_sliced<constructor_argument<Args>>(args), ...);
    return values_at_call<std::tuple<constructor_argument<Args>...>>(std::forward<Args>(args)...);
}

/// It has no name, and ends with its peer.
inline bool ends_with_its_peer(const actor_options& options) noexcept {
    return options.name.empty() && options.restarts == 0 && options.replicas == 0 && !options.fails_on_exception && options.voters.empty();
}
/// Throws errc::bad_argument for options that have no effect on such an actor.
void refuse_unused_options(const actor_options& options);
/// Returns the options of an actor that these ask for. Throws errc::bad_argument for those that only a call has.
actor_options actor_options_of(const call_options& where);
/// What a call asks that makes such an actor.
inline call_options place_of(const actor_options& options) noexcept {
    call_options where;
    where.target = options.target;
    copy_needs(options, where);
    return where;
}

template <class T, class... Args>
std::shared_ptr<actor_state> construct_actor(call_service& calls, std::uint32_t mailbox, std::tuple<Args...>& args,
                                             std::shared_ptr<resource_place> resources) {
    auto made = detail::make_actor_cell<T>(actors_of(calls), mailbox);
    made->keep(std::move(resources));
    std::apply([&](auto&... each) { made->construct(std::move(each)...); }, args);
    return made;
}

/// Runs `on_start` of a new actor without a name.
task<void> start_actor(actor_state* made, actor_maker::start_function on_start);

template <class T, class... Args>
task<actor<T>> make_actor_here(std::uint32_t mailbox, std::tuple<Args...> args, std::shared_ptr<resource_place> resources = {}) {
    call_service& calls = calls_of(co_await get_context());
    actor<T> made(detail::construct_actor<T>(calls, mailbox, args, std::move(resources)));
    if constexpr (has_on_start<T>) co_await start_actor(made.handle().local.get(), &maker_of<T, Args...>::start);
    co_return made;
}

template <class T, class... Args>
task<actor<T>> make_actor_there(context& ctx, std::uint32_t mailbox, Args... args) {
    return make_actor_here<T>(mailbox, std::tuple<Args...>(std::move(args)...), ctx.place());
}

template <class T, class... Args>
task<actor<T>> spawn_there(const call_options& where, request_ptr what, std::uint32_t mailbox, std::tuple<Args...>& args) {
    const auto call = [&](auto&... each) {
        return start_fitting<awaited_call>(where, std::move(what), fn<make_actor_there<T, Args...>>, mailbox, std::move(each)...);
    };
    return std::apply(call, args);
}

/// An empty `target` lets the library choose.
template <class T, class... Args>
task<actor<T>> spawn_at(peer_id target, std::uint32_t mailbox, std::tuple<Args...> args) {
    call_service& calls = calls_of(co_await get_context());
    if (!target) {
        co_await calls.wait_for_member(nullptr);
        target = calls.choose({});
    }
    const bool is_here = target == calls.self();
    if (is_here) wire::detail::unshare_each(args);
    task<actor<T>> making = is_here ? make_actor_here<T>(mailbox, std::move(args)) : spawn_there<T>(on(target), nullptr, mailbox, args);
    try {
        co_return co_await std::move(making);
    } catch (...) {
        if (!is_here) throw;
        rethrow_from_method(target, true);
    }
}

/// Throws errc::bad_argument for options that cannot be meant.
actor_plan plan_of(const actor_options& options, std::string_view name, const actor_maker& how, bytes_view arguments);

/// The errors after which an actor that would restart is created on another peer.
inline constexpr error_set creation_losses{errc::unreachable, errc::unknown_peer, errc::peer_lost,
                                           errc::link_lost,   errc::shut_down,    errc::actor_lost};

/// Makes an actor with a name at `target`; empty: one is made up. Throws as spawn_actor.
task<std::shared_ptr<named_handle>> hold_named(std::string name, actor_plan plan, peer_id target);

/// The same from the options. Calls `encode` for the constructor's arguments before it returns.
task<std::shared_ptr<named_handle>> hold_named(const actor_options& options, const std::string& name, const actor_maker& how,
                                               function_ref<void(byte_buffer&)> encode);

template <class T, class... Args>
task<std::shared_ptr<named_handle>> start_named(const actor_options& options, const std::string& name, const std::tuple<Args...>& args) {
    const auto encode = [&](byte_buffer& out) { std::apply([&](const auto&... each) { wire::encode(out, each...); }, args); };
    return hold_named(options, name, maker_of<T, Args...>::entry, encode);
}

template <class T, class... Args>
task<actor<T>> spawn_named(actor_options options, std::string name, std::tuple<Args...> args) {
    std::shared_ptr<named_handle> made = co_await detail::start_named<T>(options, name, args);
    co_return actor<T>(std::move(made));
}

template <class T, class... Args>
task<actor<T>> spawn_any(const actor_options& options, std::tuple<Args...> args) {
    refuse_unused_options(options);
    if (!ends_with_its_peer(options)) return spawn_named<T>(options, std::string(options.name), std::move(args));
    const call_options where = place_of(options);
    if (asks_for_something(where)) return spawn_there<T>(where, spread_request_of(where), options.mailbox, args);
    return spawn_at<T>(options.target, options.mailbox, std::move(args));
}

}  // namespace detail

/// `actor<counter> a = co_await spawn_actor<counter>(5)`: constructs a counter from these arguments on a peer that the library chooses, perhaps this one, and
/// runs its `on_start()` if it has one, which may be a coroutine, and may take a `covey::context&`. When the last handle is gone, and it has done all that it was told, `on_stop()` runs if
/// there is one, and it is destroyed; so too, before, when its peer leaves. Throws remote_error for what the constructor or on_start throws, and as `remote`.
template <class T, class... Args>
    requires(!detail::begins_with_options<Args...>)
task<actor<T>> spawn_actor(Args&&... args) {
    static_assert(std::is_class_v<T>, "covey: an actor's type must be a class");
    static_assert(std::is_constructible_v<T, detail::constructor_argument<Args>&&...>,
                  "covey: the actor's class has no constructor for these arguments");
    return detail::spawn_at<T>({}, actor_options().mailbox, detail::constructor_arguments(std::forward<Args>(args)...));
}
/// With options: `spawn_actor<counter>({.name = "hits", .replicas = 2}, 5)`. Throws errc::name_taken, too.
template <class T, class... Args>
task<actor<T>> spawn_actor(actor_options options, Args&&... args) {
    static_assert(std::is_constructible_v<T, detail::constructor_argument<Args>&&...>,
                  "covey: the actor's class has no constructor for these arguments");
    return detail::spawn_any<T>(options, detail::constructor_arguments(std::forward<Args>(args)...));
}
/// `spawn_actor<T>(on(id), args...)`: on that peer. Of the other call options, only resources and labels are allowed.
template <class T, std::same_as<call_options> Where, class... Args>  // no braced list is meant for it
task<actor<T>> spawn_actor(const Where& where, Args&&... args) {
    return spawn_actor<T>(detail::actor_options_of(where), std::forward<Args>(args)...);
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/actor/impl/spawn_actor.ipp>
#endif
