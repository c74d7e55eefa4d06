// The extra arguments of a map. They stay at the map's peer, and another peer asks for them when its first call needs them.
#pragma once

#include <covey/call/detail/changeable.hpp>
#include <covey/call/detail/wrapped_function.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/function.hpp>

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>

namespace covey::detail {

struct shared_key {
    peer_id owner;
    std::uint64_t id = 0;
};

/// The arguments without their types. Constant once they are offered.
class shared_values {
public:
    shared_values() noexcept = default;
    shared_values(const shared_values&) = delete;
    shared_values& operator=(const shared_values&) = delete;
    virtual ~shared_values() = default;

    virtual void set_id(std::uint64_t id) noexcept = 0;
    /// Has that peer call `install_shared`. This must outlive the task.
    virtual task<void> send_to(peer_id receiver) const = 0;
};

class shared_argument_table;

/// Offers values to all peers. When it is destroyed, they drop their copies.
class shared_offer {
public:
    shared_offer(call_service& calls, const std::shared_ptr<shared_values>& values);
    shared_offer(const shared_offer&) = delete;
    shared_offer& operator=(const shared_offer&) = delete;
    ~shared_offer();

    shared_key key() const noexcept { return m_key; }

private:
    const std::shared_ptr<shared_argument_table> m_table;
    const shared_key m_key;
};

/// Returns the values if this peer has them; otherwise null.
std::shared_ptr<const shared_values> find_shared(const task_context& context, shared_key key);
/// Gets the values from their owner, once for all who ask meanwhile. Throws a `refusal`.
task<std::shared_ptr<const shared_values>> fetch_shared(shared_key key);
/// Keeps values that this peer has asked for, and ignores others.
void install_shared(const task_context& context, shared_key key, std::shared_ptr<const shared_values> values);

/// What is sent before the values.
struct shared_header {
    std::uint64_t id = 0;
    std::uint64_t borrowed = 0;  ///< a bit for each value that calls share, whatever they could change in it
};

template <class... Ts>
class shared_tuple final : public shared_values {
public:
    /// One call's own copies of the values that it could change.
    using copies = std::tuple<std::optional<std::conditional_t<maybe_changeable<Ts>, Ts, std::monostate>>...>;

    /// See shared_header for `borrowed`.
    template <class... Args>
    explicit shared_tuple(std::uint64_t borrowed, Args&&... args)
        : m_values(shared_header{.borrowed = borrowed}, std::forward<Args>(args)...), m_methods(choose_methods(indices())) {}

    copies copy_for_call() const { return copy_each(m_methods, indices()); }

    template <std::size_t I>
    const auto& get([[maybe_unused]] const copies& own) const noexcept {
        if constexpr (maybe_changeable<std::tuple_element_t<I, std::tuple<Ts...>>>) {
            if (const auto& copy = std::get<I>(own)) return *copy;
        }
        return std::get<I + 1>(m_values);
    }
    /// Makes calls on the map's own peer see a copy, as those on others do.
    void unshare() {
        if (needs_encoding(m_methods)) wire::detail::unshare_each(m_values);
    }

    void set_id(std::uint64_t id) noexcept override { std::get<0>(m_values).id = id; }
    task<void> send_to(peer_id receiver) const override {
        using target = call_target<fn_t<&receive>>;
        const auto f = control_fn<&receive>();
        return remote_call<awaited_call<typename target::signature>, typename target::kept, const values&>(
            on(receiver), nullptr, target::entry(f), target::keep(f), m_values);
    }

private:
    using values = std::tuple<shared_header, Ts...>;
    using methods = std::array<copy_method, sizeof...(Ts)>;
    using indices = std::index_sequence_for<Ts...>;
    template <std::size_t I>
    using value_at = std::tuple_element_t<I + 1, values>;

    // NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the served call owns them
    static task<void> receive(context& ctx, shared_header header, Ts&&... each) {
        const task_context& here = co_await get_context();
        install_shared(here, {ctx.caller(), header.id}, std::make_shared<shared_tuple>(header.borrowed, std::move(each)...));
    }

    template <std::size_t... I>
    methods choose_methods(std::index_sequence<I...>) const {
        const std::uint64_t borrowed = std::get<0>(m_values).borrowed;
        return {(((borrowed >> I) & 1U) != 0 ? copy_method::none : detail::copy_method_of(std::get<I + 1>(m_values)))...};
    }
    static bool needs_encoding(const methods& how) noexcept {
        for (const copy_method each : how) {
            if (each == copy_method::encoding) return true;
        }
        return false;
    }
    template <std::size_t... I>
    copies copy_each(const methods& how, std::index_sequence<I...>) const {
        copies own = decode_copies<I...>(how);
        (construct_copy<I>(how[I], std::get<I>(own)), ...);
        return own;
    }
    /// One message holds them all, so that pointers to one object point to one copy.
    template <std::size_t... I>
    copies decode_copies([[maybe_unused]] const methods& how) const {
        if constexpr ((maybe_changeable<Ts> || ...)) {
            if (needs_encoding(how)) {
                byte_buffer bytes;
                wire::output_archive archive(bytes);
                (encode_as_optional<I>(how[I], archive), ...);
                archive.check();
                return wire::decode_tuple<std::tuple_element_t<I, copies>...>(bytes);
            }
        }
        return copies();
    }
    template <std::size_t I>
    void encode_as_optional(copy_method how, wire::output_archive& archive) const {
        const bool is_present = how == copy_method::encoding;
        archive(is_present);
        if constexpr (maybe_changeable<value_at<I>>) {
            if (is_present) archive(std::get<I + 1>(m_values));
        }
    }
    template <std::size_t I, class T>
    void construct_copy([[maybe_unused]] copy_method how, [[maybe_unused]] std::optional<T>& copy) const {
        if constexpr (has_hidden_members<T> && wire::copyable<T>) {
            if (how == copy_method::constructor) copy.emplace(std::get<I + 1>(m_values));
        }
    }

    values m_values;
    const methods m_methods;
};

/// Converts an argument to the value that owns what the parameter shows.
template <class Parameter, class Arg>
wire::owned_t<Parameter> owned_argument(Arg&& argument) {
    if constexpr (wire::element_view<Parameter>) {
        wire::held_view<Parameter> view(std::forward<Arg>(argument));
        view.own();
        return std::move(view.elements());
    } else if constexpr (is_borrowed<std::decay_t<Arg>>) {
        return argument.get();
    } else {
        return std::get<0>(std::tuple<Parameter>(std::forward<Arg>(argument)));
    }
}

/// Passes a shared value, and copies it only for a parameter that is no const reference or view. A generic lambda gets a reference.
template <class Parameter, bool IsGeneric, class T>
decltype(auto) shared_argument(const T& value) {
    if constexpr (wire::element_view<std::decay_t<Parameter>>) {
        return std::decay_t<Parameter>(value);
    } else if constexpr (IsGeneric || std::is_lvalue_reference_v<Parameter>) {
        return value;
    } else {
        static_assert(wire::copyable<T>, "covey: a shared argument that cannot be copied needs a parameter of type const T&");
        return T(value);
    }
}

// GCC warns about the frame when F wraps a lambda from a function with external linkage.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif
/// Calls F with an input and the shared values. It is sent as a lambda is.
template <class F, class Signature, bool IsGeneric, class Input, class... Parameters>
class sharing_call {
public:
    using values = shared_tuple<wire::owned_t<std::decay_t<Parameters>>...>;

    constexpr sharing_call(const F& f, shared_key key) noexcept : m_key(key), m_f(f) {}

    /// `ctx` is null unless F takes it. The arguments must outlive the task.
    task<typename Signature::result> run(context* ctx, std::remove_reference_t<Input>* input) const {
        std::shared_ptr<const shared_values> shared = find_shared(co_await get_context(), m_key);
        if (shared == nullptr) shared = co_await fetch_shared(m_key);
        const auto& all = dynamic_cast<const values&>(*shared);
        const typename values::copies copies = all.copy_for_call();
        auto arguments = arguments_of(all, copies, std::index_sequence_for<Parameters...>());
        const auto invoke = [&](auto&&... each) -> decltype(auto) {
            if constexpr (Signature::takes_context) {
                return m_f(*ctx, static_cast<Input>(*input), std::forward<decltype(each)>(each)...);
            } else {
                return m_f(static_cast<Input>(*input), std::forward<decltype(each)>(each)...);
            }
        };
        if constexpr (Signature::is_coroutine) {
            task<typename Signature::result> running = std::apply(invoke, std::move(arguments));
            co_return co_await std::move(running);
        } else {
            if constexpr (sliceable_result<typename Signature::returned>) {
                co_return detail::whole_result(std::apply(invoke, std::move(arguments)));
            } else {
                co_return std::apply(invoke, std::move(arguments));
            }
        }
    }

private:
    template <std::size_t... I>
    static auto arguments_of(const values& all, const typename values::copies& own, std::index_sequence<I...>) {
        return std::tuple<decltype(shared_argument<Parameters, IsGeneric>(all.template get<I>(own)))...>(
            shared_argument<Parameters, IsGeneric>(all.template get<I>(own))...);
    }

    shared_key m_key;
    F m_f;
};
#pragma GCC diagnostic pop

/// Gives a sharing_call a call operator that takes a context only if F does.
template <class F, class Call, class Input, bool TakesContext>
class sharing_runner : Call {
public:
    using Call::Call;
    auto operator()(Input input) const { return this->run(nullptr, std::addressof(input)); }
};
template <class F, class Call, class Input>
class sharing_runner<F, Call, Input, true> : Call {
public:
    using Call::Call;
    auto operator()(context& ctx, Input input) const { return this->run(&ctx, std::addressof(input)); }
};

/// The function of a map. `open` returns what is called with each input, once the map's peer is known. @{
template <class F>
struct unshared_function {
    using callable = F;
    F open(call_service&) const noexcept { return f; }

    F f;
};

template <class F>
class shared_function {
public:
    using callable = F;

    shared_function(unique_function<F(shared_key)> make, std::shared_ptr<shared_values> values) noexcept
        : m_make(std::move(make)), m_values(std::move(values)) {}

    /// The values are offered until this is destroyed.
    F open(call_service& calls) {
        m_offer.reset(new shared_offer(calls, m_values));
        return m_make(m_offer->key());
    }

private:
    unique_function<F(shared_key)> m_make;
    std::shared_ptr<shared_values> m_values;
    owning_ptr<shared_offer> m_offer;
};
/// @}

/// Returns `f` in a type that depends only on its signature. Calls with stored inputs wrap the function, and need its own type.
template <class Input, class F>
auto map_callee(const F& f) {
    if constexpr (is_stored_input<Input> || is_future<Input>) {
        return f;
    } else {
        return call_target<F, Input>::erase(f);
    }
}

/// `Element` is the type of the map's inputs, and `Input` that of the function's first parameter.
template <class Element, class Target, class F, class Input, class... Parameters, class... Args>
auto share_arguments(std::type_identity<std::tuple<Input, Parameters...>>, const F& f, Args&&... args) {
    static_assert((std::is_convertible_v<Args, wire::kept_t<std::decay_t<Parameters>>> && ...),
                  "covey: a shared argument of a map does not convert to the parameter type of the function");
    using signature = typename Target::signature;
    if constexpr (signature::may_slice) signature::template refuse_sliced<is_generic_lambda<F>>(nullptr, args...);
    using portable = decltype(portable_function<Target>(f));
    using call = sharing_call<portable, signature, is_generic_lambda<F>, Input, Parameters...>;
    using runner = sharing_runner<portable, call, Input, signature::takes_context>;
    std::uint64_t borrowed = 0;
    unsigned position = 0;
    ((borrowed |= std::uint64_t{is_borrowed<std::decay_t<Args>>} << position++), ...);
    auto values = std::make_shared<typename call::values>(borrowed, owned_argument<std::decay_t<Parameters>>(std::forward<Args>(args))...);
    values->unshare();
    const auto make = [f](shared_key key) { return map_callee<Element>(runner(portable_function<Target>(f), key)); };
    return shared_function<decltype(make(shared_key()))>(make, std::move(values));
}

template <class Input, class F, class... Shared>
auto map_function(const F& f, Shared&&... shared) {
    if constexpr (sizeof...(Shared) == 0) {
        return unshared_function<decltype(map_callee<Input>(f))>{map_callee<Input>(f)};
    } else {
        using target = call_target<F, Input, typename unborrowed<std::decay_t<Shared>>::type...>;
        static_assert(target::signature::arity == 1 + sizeof...(Shared),
                      "covey: the function of a map takes one input and then the shared arguments, which follow any map_options");
        static_assert(!target::signature::reads_stream, "covey: a map with shared arguments cannot pass a stream to its function");
        return share_arguments<Input, target>(std::type_identity<typename target::signature::parameters>(), f,
                                              std::forward<Shared>(shared)...);
    }
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/shared_arguments.ipp>
#endif
