// The optional members by which a class takes part in its actor's life, and the checks of their signatures.
#pragma once

#include <covey/call/context.hpp>

#include <cstdint>
#include <type_traits>

namespace covey::detail {

template <class T>
concept takes_context = requires(T& t, context& about) { t.on_start(about); };
template <class T>
concept takes_token = requires(T& t, std::uint64_t token) { t.on_start(token); };
template <class T>
concept takes_context_and_token = requires(T& t, context& about, std::uint64_t token) { t.on_start(about, token); };
template <class T>
concept takes_nothing = requires(T& t) { t.on_start(); };
template <class T>
concept has_on_start = takes_context_and_token<T> || takes_context<T> || takes_token<T> || takes_nothing<T>;
template <class T>
concept has_on_stop = requires(T& t) { t.on_stop(); };

/// `on_stop` may change the state, unless the class says that it only releases things.
template <class T>
concept flushes_on_stop = has_on_stop<T> && !requires { requires !T::flushes_on_stop; };
/// The class loads its state in `on_start` and stores it itself, or has none.
template <class T>
concept keeps_own_state = requires { requires T::keeps_own_state; };

struct hook_names {
    int on_start, on_stop;
};
/// A name that both bases have is ambiguous here, whatever its access and overloads.
template <class T>
struct hook_probe : T, hook_names {};

template <class T>
concept names_on_start = requires { &T::on_start; } || (!std::is_final_v<T> && !requires { &hook_probe<T>::on_start; });
template <class T>
concept names_on_stop = requires { &T::on_stop; } || (!std::is_final_v<T> && !requires { &hook_probe<T>::on_stop; });

/// Refuses a hook that would never run. Only an actor's own `on_start` can get a fencing token.
template <class T, bool HasToken = true>
    requires std::is_class_v<T>
constexpr bool check_hooks() noexcept {
    if constexpr (!takes_nothing<T> && !takes_context<T> && !(HasToken && has_on_start<T>)) {
        static_assert(!names_on_start<T>,
                      "covey: this on_start would never run: make it public, with no parameter or a covey::context& (and for an actor, "
                      "optionally a std::uint64_t), or rename it");
    }
    if constexpr (!has_on_stop<T>)
        static_assert(!names_on_stop<T>, "covey: this on_stop would never run: make it public and remove its parameters, or rename it");
    return true;
}

}  // namespace covey::detail
