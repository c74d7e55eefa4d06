// How an actor is made from bytes: on another peer, and again when its peer has died.
#pragma once

#include <covey/actor/detail/actor_cell.hpp>
#include <covey/actor/detail/tenure.hpp>
#include <covey/core/bytes.hpp>
#include <covey/core/error.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/detail/unshare.hpp>

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::detail {

/// `S snapshot() const` and `static T restore(S)`.
template <class T>
concept has_snapshot = std::move_constructible<T> && requires(const T& t) {
    { T::restore(t.snapshot()) } -> std::convertible_to<T>;
};
/// The whole object is its state. A struct that merely points to an interface needs serialize() or snapshot() to say so.
template <class T>
concept is_own_state = wire::serializable<T> && !wire::detail::find_part<wire::detail::is_polymorphic_pointer, T>();
/// What is to be kept of an actor of this type can travel.
template <class T>
inline constexpr bool can_be_kept = !keeps_own_state<T> && (has_snapshot<T> || is_own_state<T>);

/// Returns true for a class whose parts the compiler cannot see, or that a const method can change.
template <class T>
struct hides_changes : std::bool_constant<wire::detail::escapes_const<T>::value || wire::detail::is_a<T, std::shared_ptr> ||
                                          wire::detail::way_of<T> == wire::detail::way::cereal> {};

/// Returns false if the compiler can see that no const method changes the saved state.
template <class T>
constexpr bool const_may_change() noexcept {
    if constexpr (can_be_kept<T> && !has_snapshot<T>) {
        return wire::detail::find_part<hides_changes, T>();
    } else {
        return can_be_kept<T>;
    }
}

template <class M>
inline constexpr bool is_const_method = false;
template <class R, class T, class... Ps, bool IsNoexcept>
inline constexpr bool is_const_method<R (T::*)(Ps...) const noexcept(IsNoexcept)> = true;
template <class List>
inline constexpr bool has_only_const_methods = true;
template <template <auto...> class List, auto... Ms>
inline constexpr bool has_only_const_methods<List<Ms...>> = (is_const_method<decltype(Ms)> && ...);

/// A method in `runs_beside` is not const. An actor with a name could not save its state or its reply.
template <class T>
concept changes_concurrently = requires { typename T::runs_beside; } && !has_only_const_methods<typename T::runs_beside>;

/// What the life of an actor with a name depends on in its class.
struct class_traits {
    bool flushes_on_stop = false;
    bool keeps_own_state = false;
    bool const_may_change = false;
    bool changes_concurrently = false;
};
template <class T>
inline constexpr class_traits traits_of_class{flushes_on_stop<T>, keeps_own_state<T>, const_may_change<T>(), changes_concurrently<T>};

/// For one type and the types of its constructor's arguments. Found by name, for other processes have other addresses. Entries register before main.
class actor_maker {
public:
    /// Without an instance.
    using make_function = std::shared_ptr<actor_state> (*)(std::shared_ptr<actors> home, std::size_t mailbox);
    /// Makes its instance, instead of one that it has. `state`: empty: from the arguments alone. Throws what the constructor throws.
    using fill_function = void (*)(actor_state& made, bytes_view arguments, bytes_view state);
    using start_function = task<void> (*)(void* instance, context& about, std::uint64_t token);
    using save_function = void (*)(const void* instance, encoded_value& out);

    actor_maker(const char* mangled, make_function make_it, fill_function fill_it, start_function start_it, save_function save_it,
                class_traits of_class) noexcept
        : name(mangled),
          make(make_it),
          fill(fill_it),
          start(start_it),
          save(save_it),
          traits(of_class),
          m_next(std::exchange(first, this)) {}
    actor_maker(const actor_maker&) = delete;
    actor_maker& operator=(const actor_maker&) = delete;

    /// Throws errc::build_mismatch.
    static const actor_maker& find(std::string_view name);

    // Of actors that are there when they are called: their names say how they are made.

    std::string virtual_name(std::string_view key) const;
    static bool is_virtual(std::string_view name) noexcept { return name.starts_with('@'); }
    /// Throws errc::build_mismatch.
    static actor_plan find_virtual(std::string_view name);

    const char* const name;
    const make_function make;
    const fill_function fill;
    const start_function start;  ///< null: the type has no on_start
    const save_function save;    ///< null: nothing of it can be kept
    const class_traits traits;

private:
    static inline constinit const actor_maker* first = nullptr;
    const actor_maker* const m_next;
};

template <class T, class... Args>
struct maker_of {
    static std::shared_ptr<actor_state> make(std::shared_ptr<actors> home, std::size_t mailbox) {
        return detail::make_actor_cell<T>(std::move(home), mailbox);
    }
    static void fill(actor_state& made, bytes_view arguments, bytes_view state) {
        auto& cell = static_cast<actor_cell<T>&>(made);
        if (!state.empty() && restore(cell, state)) return;
        const reading_handles inner(nullptr);
        auto values = wire::make_placeholder<std::tuple<Args...>>();
        std::apply([&](auto&... each) { wire::decode_into(arguments, each...); }, values);
        std::apply([&](auto&... each) { cell.construct(std::move(each)...); }, values);
    }
    static bool restore([[maybe_unused]] actor_cell<T>& cell, [[maybe_unused]] bytes_view state) {
        const reading_handles inner(nullptr);
        const scope_owner mark(&cell);
        if constexpr (can_be_kept<T> && has_snapshot<T>) {
            using kept = std::decay_t<decltype(std::declval<const T&>().snapshot())>;
            cell.construct(T::restore(wire::decode<kept>(state)));
        } else if constexpr (can_be_kept<T>) {
            cell.construct(wire::decode<T>(state));
        }
        return can_be_kept<T>;
    }
    static task<void> start(void* instance, context& about, std::uint64_t token) {
        return run_on_start(*static_cast<T*>(instance), about, token);
    }
    static void save(const void* instance, encoded_value& out) {
        const T& t = *static_cast<const T*>(instance);
        const writing_handles inner;
        if constexpr (has_snapshot<T>) {
            wire::encode(out.bytes, t.snapshot());
        } else {
            wire::encode(out.bytes, t);
        }
        out.inner = inner.written();
    }

    static constexpr actor_maker::start_function start_or_null() noexcept {
        if constexpr (has_on_start<T>) return &start;
        return nullptr;
    }
    static constexpr actor_maker::save_function save_or_null() noexcept {
        if constexpr (can_be_kept<T>) return &save;
        return nullptr;
    }
    // Of a pointer: to nvcc the class is incomplete here.
    static inline const actor_maker entry{typeid(maker_of*).name(), &make, &fill, start_or_null(), save_or_null(), traits_of_class<T>};
};

/// For those that are there when they are called: from their key, or from nothing.
template <class T>
struct virtual_maker_of {
    static void fill(actor_state& made, bytes_view key, bytes_view state) {
        auto& cell = static_cast<actor_cell<T>&>(made);
        if (!state.empty() && maker_of<T>::restore(cell, state)) return;
        if constexpr (std::is_constructible_v<T, std::string>) {
            cell.construct(std::string(as_text(key)));
        } else {
            cell.construct();
        }
    }
    static inline const actor_maker entry{typeid(virtual_maker_of*).name(), &maker_of<T>::make,          &fill,
                                          maker_of<T>::start_or_null(),     maker_of<T>::save_or_null(), traits_of_class<T>};
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_maker.ipp>
#endif
