// What the user named to be called: its entry in the function table, its signature, and what is kept of it.
#pragma once

#include <covey/call/detail/call_parts.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/function_table.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/wire/aggregate.hpp>

#include <type_traits>
#include <typeinfo>

namespace covey::detail {

inline const function_entry& registered(const function_entry& entry) {
    if (entry.index.load(std::memory_order_relaxed) == UINT32_MAX) [[unlikely]]
        function_table::instance().check_in_time(entry);
    return entry;
}

/// The entry and the callable of what the user named.
template <auto F>
const function_entry& entry_of(fn_t<F>) {
    static_cast<void>(&expose<F>::registration);
    return registered(expose<F>::entry);
}
template <class R, class... Ps>
const function_entry& entry_of(R (*f)(Ps...)) {
    const function_entry* entry = function_table::instance().by_address(reinterpret_cast<void (*)()>(f));
    if (entry == nullptr) throw_not_exposed(typeid(R(Ps...)).name());
    return *entry;
}

/// What the compiler names where several functions have the name that is to be called. `remote` and its like have it as the default of
/// their function's type, and all that is said then is that the name does not convert to this.
struct this_name_means_several_functions_so_pick_one_with_fn_and_static_cast {};
using overloaded_name = this_name_means_several_functions_so_pick_one_with_fn_and_static_cast;

/// Nobody can see what a lambda has captured, but the members of a struct with a call operator can be seen.
template <class L>
consteval bool shows_pointer() {
    if constexpr (!std::is_empty_v<L> && wire::plain_aggregate<L>) {
        return []<class... Members>(wire::type_list<Members...>) {
            return (std::is_pointer_v<std::remove_cv_t<Members>> || ...);
        }(wire::member_types<L>{});
    } else {
        return false;
    }
}

template <class L, class... Args>
constexpr bool check_lambda() {
    static_assert(
        std::is_trivially_copyable_v<L> && (std::is_empty_v<L> || std::is_standard_layout_v<L>),
        "covey: this lambda has a capture that cannot be sent as bytes (a reference, a string, a container): pass it as an argument");
    static_assert(!shows_pointer<L>(),
                  "covey: this function object has a pointer, which is invalid on another peer: pass what it points to as an argument");
    static_assert(plain_callable<L> || std::is_invocable_v<const L&, Args...>,
                  "covey: this lambda cannot be called with these arguments, or is mutable");
    return true;
}

/// Any `fn<f>` or lambda of one signature. `Kept` is a function pointer or a closure.
template <class Signature, class Kept>
struct erased_callee {
    const function_entry* entry;
    Kept function;
};

template <class F>
inline constexpr bool is_generic_lambda = std::is_class_v<F> && !plain_callable<F>;
template <auto G>
inline constexpr bool is_generic_lambda<fn_t<G>> = false;
template <class Signature, class Kept>
inline constexpr bool is_generic_lambda<erased_callee<Signature, Kept>> = false;

/// How to call F with Args: entry, signature, and what is kept in the frame. `erase` returns an equivalent of F whose type depends only
/// on the signature; pass that to large templates.
template <class F, class... Args>
struct call_target;

template <class Signature, class Kept, class... Args>
struct call_target<erased_callee<Signature, Kept>, Args...> {
    using signature = Signature;
    using kept = Kept;
    static const function_entry& entry(const erased_callee<Signature, Kept>& f) { return registered(*f.entry); }
    static const kept& keep(const erased_callee<Signature, Kept>& f) noexcept { return f.function; }
    static erased_callee<Signature, Kept> erase(const erased_callee<Signature, Kept>& f) noexcept { return f; }
};
template <auto G, class... Args>
struct call_target<fn_t<G>, Args...> {
    using signature = signature_of<decltype(G)>;
    using kept = decltype(G);
    static const function_entry& entry(fn_t<G> f) { return entry_of(f); }
    static kept keep(fn_t<G>) noexcept { return G; }
    static erased_callee<signature, std::remove_cv_t<kept>> erase(fn_t<G>) noexcept {
        static_cast<void>(&expose<G>::registration);
        return {&expose<G>::entry, G};
    }
};
template <class R, class... Ps, class... Args>
struct call_target<R (*)(Ps...), Args...> {
    using signature = detail::signature_of<R (*)(Ps...)>;
    using kept = R (*)(Ps...);
    static_assert(signature::check());
    static const function_entry& entry(kept f) { return entry_of(f); }
    static kept keep(kept f) noexcept { return f; }
    static kept erase(kept f) noexcept { return f; }
};
template <class R, class... Ps, class... Args>
struct call_target<R (*)(Ps...) noexcept, Args...> : call_target<R (*)(Ps...), Args...> {};
template <member_function_pointer Pointer, class... Args>
struct call_target<Pointer, Args...> {
    using kept = typename exposed_member<Pointer>::function;
    using signature = typename call_target<kept, Args...>::signature;
    static const function_entry& entry(Pointer member) { return entry_of(keep(member)); }
    static kept keep(Pointer member) {
        const kept found = exposed_member<Pointer>::find(member);
        if (found == nullptr) throw_not_exposed(typeid(Pointer).name());
        return found;
    }
    static Pointer erase(Pointer member) noexcept { return member; }
};
template <class L, class... Args>
    requires std::is_class_v<L>
struct call_target<L, Args...> {
    static_assert(check_lambda<L, std::decay_t<Args>...>());
    using signature = typename lambda_signature<L, std::decay_t<Args>...>::canonical;
    using kept = closure_for<signature, L>;
    static const function_entry& entry(const L& f) { return registered(*erase(f).entry); }
    static kept keep(const L& f) noexcept { return erase(f).function; }
    static erased_callee<signature, kept> erase(const L& f) noexcept {
        using lambda = lambda_entry<L, std::decay_t<Args>...>;
        static_cast<void>(&lambda::registration);
        if constexpr (!std::is_empty_v<L> && !std::has_unique_object_representations_v<L>) {
            if (simulated_system* const system = simulated_system::current()) system->note_padding();
        }
        return {&lambda::entry, {&kept::template thunk<L>, &f, lambda::closure_bytes}};
    }
};

}  // namespace covey::detail
