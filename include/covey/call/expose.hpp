// How functions and lambdas get into the function table: by static initialisation of a template's member, no macro.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/argument_stream.hpp>
#include <covey/call/detail/boxed.hpp>
#include <covey/call/detail/closure.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/call/detail/member_function.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/algorithm.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/hash.hpp>
#include <covey/task/stream.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/detail/addresses.hpp>
#include <covey/wire/held_view.hpp>
#include <covey/wire/schema.hpp>

#include <array>
#include <bit>
#include <cstring>
#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey {

namespace detail {

template <class R>
struct unwrap_task : std::type_identity<R> {};
template <class T>
struct unwrap_task<task<T>> : std::type_identity<T> {};

template <class T>
inline constexpr bool is_optional = false;
template <class T>
inline constexpr bool is_optional<std::optional<T>> = true;

/// How many of the last types are std::optional.
template <class... Ts>
constexpr std::size_t trailing_optionals() noexcept {
    std::size_t in_a_row = 0;
    ((in_a_row = is_optional<Ts> ? in_a_row + 1 : 0), ...);
    return std::min(in_a_row, function_entry::optionals_max);
}

template <class R>
struct unwrap_stream : std::type_identity<R> {};
template <class T>
struct unwrap_stream<stream<T>> : std::type_identity<T> {};

/// A parameter is given what was kept for it: the view, or the value itself.
template <class T>
T& given(T& kept) noexcept {
    return kept;
}
template <class View>
View& given(wire::held_view<View>& kept) noexcept {
    return kept.keep_view();
}

/// A result of this type is copied, and may be a part of a derived object.
template <class R>
concept sliceable_result = std::is_reference_v<R> && wire::detail::sliceable<std::remove_cvref_t<R>>;

/// Returns its argument, or throws errc::bad_argument if copying that would slice it.
template <class R>
R&& whole_result(R&& result) {
    if (typeid(result) != typeid(R)) wire::detail::throw_sliced(typeid(result), typeid(R));
    return std::forward<R>(result);
}

/// What a call of a function consists of: the parameters that travel, and the result.
template <bool TakesContext, class R, class... Ps>
struct basic_signature {
    /// The same type for all functions and lambdas with this signature.
    using canonical = basic_signature;
    using returned = R;
    /// The value type of the task that it returns; void if it is no coroutine.
    using awaited = std::conditional_t<is_task<R>, typename unwrap_task<R>::type, void>;
    /// How `invoke` passes the arguments.
    using by_reference = std::conditional_t<TakesContext, R(context&, Ps&&...), R(Ps&&...)>;
    static constexpr bool takes_context = TakesContext;
    static constexpr bool is_coroutine = is_task<R>;
    static constexpr std::size_t arity = sizeof...(Ps);
    static constexpr bool gives_stream = detail::is_stream<R>;
    using result = std::decay_t<typename unwrap_task<R>::type>;
    using item = typename unwrap_stream<result>::type;  // of a stream; otherwise the result
    using values = std::tuple<wire::kept_t<std::decay_t<Ps>>...>;
    static constexpr std::size_t streams_read = (std::size_t{detail::is_stream<std::decay_t<Ps>>} + ... + 0);
    static constexpr bool reads_stream = streams_read != 0;
    /// The place of the stream among the parameters; arity: there is none.
    static constexpr std::size_t stream_place() noexcept {
        std::size_t place = 0;
        static_cast<void>(((detail::is_stream<std::decay_t<Ps>> || (++place, false)) || ...));
        return place;
    }
    using parameters = std::tuple<Ps&&...>;
    static constexpr bool large_arguments = wire::may_be_large<wire::kept_t<std::decay_t<Ps>>...>;
    static constexpr bool large_result = wire::may_be_large<item>;

    static_assert(((!std::is_lvalue_reference_v<Ps> || std::is_const_v<std::remove_reference_t<Ps>>) && ...),
                  "covey: a parameter is a non-const reference: the caller would not see the changes. Return the value instead");
    static_assert(!is_coroutine || !detail::is_stream<result>,
                  "covey: a function returns a task of a stream: return the stream directly; its body can use co_await");
    static_assert(streams_read <= 1, "covey: a function can read one stream from its caller: combine the streams into one");
    static_assert((!std::is_pointer_v<std::decay_t<Ps>> && ...),
                  "covey: a parameter is a pointer, which is invalid on another peer: take a std::string, a std::vector or a value");
    static_assert(((!wire::detail::is_span<std::decay_t<Ps>> || wire::element_view<std::decay_t<Ps>>) && ...),
                  "covey: a span parameter must be a std::span<const T> (T not bool): the caller would not see changes. Take a std::vector "
                  "and return it");

    static constexpr bool check() {
        if constexpr (!std::is_void_v<item>) wire::require_serializable<item>();
        (wire::require_serializable<typename unwrap_stream<wire::kept_t<std::decay_t<Ps>>>::type>(), ...);
        return true;
    }
    static std::uint64_t schema() { return schema_of_first(std::make_index_sequence<arity>()); }
    template <std::size_t... Is>
    static std::uint64_t schema_of_first(std::index_sequence<Is...>) {
        using plain = std::tuple<typename unwrap_stream<wire::owned_t<std::decay_t<Ps>>>::type...>;
        std::uint64_t types = wire::signature_schema<item, std::tuple_element_t<Is, plain>...>();
        if (gives_stream) types = hash_combine(types, fnv1a("stream"));
        if (reads_stream) types = hash_combine(types, hash_combine(fnv1a("stream argument"), stream_place()));
        return types;
    }

    static constexpr std::size_t optionals = trailing_optionals<std::decay_t<Ps>...>();
    /// See function_entry::shorter.
    static std::array<std::uint64_t, optionals> shorter_schemas() { return schemas_without(std::make_index_sequence<optionals>()); }
    template <std::size_t... Left>
    static std::array<std::uint64_t, optionals> schemas_without(std::index_sequence<Left...>) {
        return {schema_of_first(std::make_index_sequence<arity - optionals + Left>())...};
    }

    /// How many of these have no value, from the end on.
    static std::uint8_t unused_optionals(const values& arguments) noexcept {
        std::uint8_t n = 0;
        if constexpr (optionals != 0) {
            const auto look = [&n](const auto& each) {
                if constexpr (is_optional<std::decay_t<decltype(each)>>) n = each.has_value() ? 0 : n + 1;
            };
            std::apply([&look](const auto&... each) { (look(each), ...); }, arguments);
        }
        return std::min<std::uint8_t>(n, optionals);
    }

    /// Calls with the stored values, moved into parameters by value and bound to const references.
    template <class F>
    static R invoke(F& f, context& ctx, values& stored) {
        return std::apply(
            [&](auto&... each) -> R {
                if constexpr (sliceable_result<R> && takes_context) {
                    return detail::whole_result(f(ctx, static_cast<Ps&&>(given(each))...));
                } else if constexpr (sliceable_result<R>) {
                    return detail::whole_result(f(static_cast<Ps&&>(given(each))...));
                } else if constexpr (takes_context) {
                    return f(ctx, static_cast<Ps&&>(given(each))...);
                } else {
                    return f(static_cast<Ps&&>(given(each))...);
                }
            },
            stored);
    }
    /// Whether an argument may be an object of a class that derives from its parameter's.
    static constexpr bool may_slice = (wire::detail::sliceable<std::decay_t<Ps>> || ...);
    /// Throws if a reference parameter would see only the base of its argument. A parameter by value slices in a direct
    /// call too. `IsGeneric`: the types were taken from the arguments, and may stand for references.
    template <bool IsGeneric = false, class... Args>
    static void refuse_sliced([[maybe_unused]] const Args&... args) {
        if constexpr (sizeof...(Args) == sizeof...(Ps)) {
            (wire::detail::refuse_sliced<std::conditional_t<IsGeneric || std::is_reference_v<Ps>, std::decay_t<Ps>, void>>(args), ...);
        }
    }
    template <class... Args>
    static constexpr bool converts() {
        if constexpr (sizeof...(Args) == sizeof...(Ps)) {
            return (std::is_convertible_v<Args, wire::kept_t<std::decay_t<Ps>>> && ...);
        } else {
            return false;
        }
    }
    template <class... Args>
    static constexpr bool accepts = converts<Args...>();
};

template <class R, class... Ps>
struct signature : basic_signature<false, R, Ps...> {};
template <class R, class... Ps>
struct signature<R, context&, Ps...> : basic_signature<true, R, Ps...> {};

template <class F>
struct signature_of;
template <class R, class... Ps, bool Nothrow>
struct signature_of<R (*)(Ps...) noexcept(Nothrow)> : signature<R, Ps...> {};
template <class L, class R, class... Ps, bool Nothrow>
struct signature_of<R (L::*)(Ps...) const noexcept(Nothrow)> : signature<R, Ps...> {};

/// A class whose one call operator has a signature of its own (no template, no overloads).
template <class L>
concept plain_callable = requires { &L::operator(); };

/// For generic lambdas the arguments decide.
template <class L, class... Args>
struct lambda_signature : signature<std::invoke_result_t<const L&, Args...>, Args...> {};
template <plain_callable L, class... Args>
struct lambda_signature<L, Args...> : signature_of<decltype(&L::operator())> {};

/// Serves a call of a function that gives a stream: sends each item as soon as there is credit for it, and asks for no more before.
template <class Signature, class F>
task<void> serve_stream(served_call& call, boxed<F> f, bytes_view arguments) {
    auto values = wire::make_placeholder<typename Signature::values>();
    decode_arguments<Signature>(call, arguments, values);
    if (call.has_to_wait()) co_await call.wait_for_place();
    co_await call.begin();
    stream<typename Signature::item> items = Signature::invoke(f.value, call.context(), values);
    for (;;) {
        co_await call.may_send_item();
        const std::optional<typename Signature::item> item = co_await items.next();
        if (!item) break;
        while (!call.has_room()) co_await call.room();
        call.item([&item](byte_buffer& out) { wire::encode(out, *item); });
    }
    call.ran();
    while (!call.has_room()) co_await call.room();
    call.reply(nullptr);
}

/// Serves a call of any function of this type.
template <class Signature, class Pointer>
COVEY_NOINLINE task<void> serve_function(served_call& call, Pointer f) {
    if constexpr (Signature::gives_stream) {
        call.begin_stream();
        return serve_stream<Signature, Pointer>(call, f, call.arguments());
    } else {
        return serve_run(call, owning_ptr<function_run>(new run_of<Signature, Pointer>(f)), call.arguments());
    }
}

/// Serves a call of any lambda that is kept as a Closure.
template <class Signature, class Closure>
task<void> serve_closure(served_call& call) {
    if constexpr (Signature::gives_stream) call.begin_stream();
    bytes_view arguments = call.arguments();
    const Closure f = Closure::decode(call.function(), arguments);
    if constexpr (Signature::gives_stream) {
        return serve_stream<Signature, Closure>(call, f, arguments);
    } else {
        return serve_run(call, owning_ptr<function_run>(new run_of<Signature, Closure>(f)), arguments);
    }
}

}  // namespace detail

/// `template struct covey::expose<f>;` at namespace scope lets other peers call f, also peers of another build, as long as
/// f's name and types agree; but a build may add up to eight `std::optional` parameters at the end, which are without a value when another
/// one calls that lacks them. f may return T, task<T>, stream<T> or void, and may take a `covey::context&` first. All other parameters
/// are values (or const references to values) of types that can travel; one may be a stream<T>, which the caller writes while f reads it.
/// What f keeps of that after its end gives what had come, and then throws `stopped`.
template <auto F>
    requires std::is_function_v<std::remove_pointer_t<decltype(F)>> || detail::member_function_pointer<decltype(F)>
struct expose {
    /// For the library, as all that follows: result and parameters of f.
    using signature = detail::signature_of<decltype(F)>;
    static_assert(signature::check());

    /// Runs f for a call that has come, and sends the answer.
    static task<void> serve(served_call& call) { return detail::serve_function<signature>(call, F); }

    /// The name in the function table, as the compiler writes it.
    static const char* type_name() noexcept { return typeid(expose).name(); }  // nvcc does not take it for complete below

    static inline const auto shorter_schemas = signature::shorter_schemas();  ///< for callers that know fewer of the optional parameters
    /// f in the function table, entered before main() begins. @{
    static inline const function_entry entry{
        type_name(), signature::schema(), 0, true, reinterpret_cast<void (*)()>(F), &serve, shorter_schemas.size(), shorter_schemas.data()};
    static inline const function_registration registration{entry};
    /// @}
};

/// `template struct covey::expose<&T::f>;` exposes a const member function. `remote(&T::f, object, args...)` calls it on a copy of the object.
template <auto M>
    requires detail::member_function_pointer<decltype(M)>
struct expose<M> {
    /// Registers the function during static initialization.
    static inline const detail::exposed_member<decltype(M)> registration{
        M, (static_cast<void>(&expose<detail::as_function<M>()>::registration), detail::as_function<M>())};
};

namespace detail {

template <auto F>
struct fn_t {
    static constexpr auto function = F;
};

template <auto F>
struct control_registration {
    static inline const bool is_done = (function_table::instance().add_control(expose<F>::entry), true);
};

template <class L>
inline constexpr decltype(function_entry::finds_address) address_finder = nullptr;
template <wire::detail::may_hold_address L>
inline constexpr decltype(function_entry::finds_address) address_finder<L> = &wire::detail::holds_address<L>;

/// A lambda with the argument types it is called with. Captures travel as their bytes.
template <class L, class... Args>
struct lambda_entry {
    using signature = typename lambda_signature<L, Args...>::canonical;
    using kept = closure_for<signature, L>;
    static_assert(signature::check());
    static constexpr std::uint32_t closure_bytes = std::is_empty_v<L> ? 0 : sizeof(L);

    static const char* type_name() noexcept { return typeid(lambda_entry).name(); }

    static inline const function_entry entry{.name = type_name(),
                                             .schema = signature::schema(),
                                             .closure_bytes = closure_bytes,
                                             .serve = &serve_closure<signature, kept>,
                                             .thunk = reinterpret_cast<void (*)()>(&kept::template thunk<L>),
                                             .finds_address = address_finder<L>};
    static inline const function_registration registration{entry};
};

}  // namespace detail

/// Names a function by itself: `remote(fn<f>, args...)` both exposes and calls it, and picks one of several overloads when
/// cast: `fn<static_cast<int (*)(int)>(f)>`. `fn<&T::f>` names a const member function, whose first argument is the object.
template <auto F>
inline constexpr detail::fn_t<detail::as_function<F>()> fn{};

/// Names a function as `fn<f>` does, and makes it a control function in this program: `remote(on(id), control_fn<f>(), args...)` is
/// served even while user code holds every worker of that peer. f must be short, thread-safe and must not block; see scheduler::control.
template <auto F>
    requires std::is_function_v<std::remove_pointer_t<decltype(F)>>
detail::fn_t<F> control_fn() noexcept {
    static_cast<void>(&detail::control_registration<F>::is_done);
    return {};
}

}  // namespace covey
