// Actors by their names: from any peer, as long as one of them has the actor.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/detail/actor_maker.hpp>
#include <covey/actor/name_event.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/core/error.hpp>
#include <covey/core/id.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

namespace detail {

/// Null: there is none.
task<std::shared_ptr<named_handle>> find_named(std::string name);

task<std::shared_ptr<named_handle>> get_virtual(const actor_maker& how, std::string key);

template <class T>
task<std::optional<actor<T>>> find_actor(std::string name) {
    std::shared_ptr<named_handle> found = co_await find_named(std::move(name));
    std::optional<actor<T>> result;
    if (found != nullptr) result.emplace(std::move(found));
    co_return result;
}

template <class T, class... Args>
task<actor<T>> get_or_spawn(actor_options options, std::string name, std::tuple<Args...> args) {
    for (;;) {
        std::shared_ptr<named_handle> found = co_await find_named(name);
        if (found != nullptr) co_return actor<T>(std::move(found));
        try {
            co_return co_await spawn_named<T, Args...>(options, name, args);
        } catch (const error& e) {
            if (e.code() != errc::name_taken) throw;
        }
    }
}

}  // namespace detail

/// `std::optional<actor<counter>> hits = co_await find<counter>("hits")`: the actor of this name, wherever it is; without a value: there is none. While members
/// come and go it takes up to a second to know that there is none. See actor/README.md for what a name promises. Throws errc::no_peer, errc::shut_down.
template <class T>
task<std::optional<actor<T>>> find(std::string name) {
    return detail::find_actor<T>(std::move(name));
}

/// `co_await get_or_spawn<counter>("hits", 0)`: the same one for all who ask; the first makes it, from these arguments. Throws as find and spawn_actor.
/// @{
template <class T, class... Args>
task<actor<T>> get_or_spawn(actor_options options, Args&&... args) {
    return detail::get_or_spawn<T>(options, std::string(options.name), detail::constructor_arguments(std::forward<Args>(args)...));
}
template <class T, class... Args>
task<actor<T>> get_or_spawn(std::string_view name, Args&&... args) {
    actor_options options;
    options.name = name;
    return get_or_spawn<T>(options, std::forward<Args>(args)...);
}
/// @}

/// `actor<cart> c = co_await get_actor<cart>("anna")`: the cart of this key, which is always there: whoever calls it first has it made, from its key if `cart` has a constructor
/// for a std::string, or by default. When nobody has called it for a minute only its state is kept. It has a replica, unless its class declares `keeps_own_state`. Ends by `stop()`,
/// and is made anew for the next call. Sends nothing itself. Throws errc::no_peer, and errc::bad_argument for a key of more than 160 bytes.
template <class T>
task<actor<T>> get_actor(std::string key) {
    static_assert(std::is_constructible_v<T, std::string> || std::is_default_constructible_v<T>,
                  "covey: get_actor() needs a class that is constructible from its key, or default-constructible");
    static_assert(
        detail::can_be_kept<T> || detail::keeps_own_state<T>,
        "covey: get_actor() cannot save this class, so its actor would lose its state whenever it moves: make it serializable, add "
        "`S snapshot() const` and `static T restore(S)`, or declare `static constexpr bool keeps_own_state = true`");
    static_assert(!detail::changes_concurrently<T>, "covey: the methods in runs_beside of a virtual actor must be const");
    std::shared_ptr<detail::named_handle> handle = co_await detail::get_virtual(detail::virtual_maker_of<T>::entry, std::move(key));
    co_return actor<T>(std::move(handle));
}

/// What a peer says of an actor with a name that it has.
struct name_info {
    std::string name;
    std::string type;                ///< of the class
    std::uint64_t starts = 0;        ///< how often it has begun, on any peer
    std::uint32_t replicas = 0;      ///< how many other peers have its state
    std::vector<peer_id> keepers{};  ///< who else knows of it
};
/// The actors with names that a peer has at the moment, in the order of the names, 10,000 at most. Throws as `remote`; errc::unknown_function when its program has no actors.
task<std::vector<name_info>> names_at(peer_id id);

/// `stream<name_event> events = name_events()`: what happens from now on to the actors with names at this peer. Ends when the peer closes. Throws errc::no_peer.
/// Destroying the stream ends a pending next() with std::nullopt.
stream<name_event> name_events();

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/actor/impl/find_named.ipp>
#endif
