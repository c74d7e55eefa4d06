// Makes a const member function callable as a function that takes the object first.
#pragma once

#include <covey/call/context.hpp>

#include <type_traits>
#include <utility>

namespace covey::detail {

template <class T>
concept member_function_pointer = std::is_member_function_pointer_v<T>;

template <class Pointer>
inline constexpr bool changes_object = false;
template <class R, class T, class... Ps, bool Nothrow>
inline constexpr bool changes_object<R (T::*)(Ps...) noexcept(Nothrow)> = true;

/// A function of its own, so that its failure causes no further errors.
template <class Pointer>
void require_const() {
    static_assert(!changes_object<Pointer>,
                  "covey: this member function is not const, and would change only a copy of the object: make it const, or use an actor");
}

template <auto M, class T>
T& object_for(const T& object) {
    require_const<decltype(M)>();
    return const_cast<T&>(object);
}

template <auto M, class Function>
struct member_function;
template <auto M, class R, class T, class... Ps>
struct member_function<M, R(const T&, Ps...)> {
    static R call(const T& object, Ps... arguments) { return (detail::object_for<M>(object).*M)(std::forward<Ps>(arguments)...); }
};
template <auto M, class R, class T, class... Ps>
struct member_function<M, R(context&, const T&, Ps...)> {
    static R call(context& about, const T& object, Ps... arguments) {
        return (detail::object_for<M>(object).*M)(about, std::forward<Ps>(arguments)...);
    }
};

template <class R, class T, class... Ps>
struct with_object : std::type_identity<R(const T&, Ps...)> {};
template <class R, class T, class... Ps>
struct with_object<R, T, context&, Ps...> : std::type_identity<R(context&, const T&, Ps...)> {};

/// The type of the function that stands for a member function.
template <class Pointer>
struct free_form;
template <class R, class T, class... Ps, bool Nothrow>
struct free_form<R (T::*)(Ps...) const noexcept(Nothrow)> : with_object<R, T, Ps...> {};
template <class R, class T, class... Ps, bool Nothrow>
struct free_form<R (T::*)(Ps...) const & noexcept(Nothrow)> : with_object<R, T, Ps...> {};
template <class R, class T, class... Ps, bool Nothrow>
struct free_form<R (T::*)(Ps...) noexcept(Nothrow)> : with_object<R, T, Ps...> {};

template <auto F>
consteval auto as_function() {
    if constexpr (std::is_member_function_pointer_v<decltype(F)>) {
        return &member_function<F, typename free_form<decltype(F)>::type>::call;
    } else {
        return F;
    }
}

/// The exposed member functions of one type. The list is filled during static initialization.
template <class Pointer>
class exposed_member {
public:
    using function = typename free_form<Pointer>::type*;

    exposed_member(Pointer member, function call) noexcept : m_member(member), m_call(call), m_next(std::exchange(first, this)) {}

    /// Returns null if `member` is not exposed.
    static function find(Pointer member) noexcept {
        require_const<Pointer>();
        for (const exposed_member* each = first; each != nullptr; each = each->m_next) {
            if (each->m_member == member) return each->m_call;
        }
        return nullptr;
    }

private:
    static inline constinit const exposed_member* first = nullptr;
    Pointer m_member;
    function m_call;
    const exposed_member* m_next;
};

}  // namespace covey::detail
