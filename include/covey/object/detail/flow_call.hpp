// The typed part of a dataflow call: its arguments at the caller, and the wrapper that runs the function.
#pragma once

#include <covey/call/detail/changeable.hpp>
#include <covey/call/detail/value_size.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/dependent.hpp>
#include <covey/object/detail/object_call.hpp>
#include <covey/object/object_future.hpp>

#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::detail {

// ---- arguments

/// The type of the value that an argument stands for.
template <class Arg>
struct input_value : std::type_identity<Arg> {};
template <class T>
struct input_value<future<T>> : std::type_identity<T> {};
template <class T>
struct input_value<object<T>> : std::type_identity<T> {};
template <class T>
struct input_value<object_future<T>> : std::type_identity<T> {};
template <class T>
    requires is_stored_input<T>
struct input_value<std::vector<T>> : std::type_identity<std::vector<typename input_value<T>::type>> {};
template <class Arg>
using input_value_t = typename input_value<std::decay_t<Arg>>::type;

/// Returns how many objects and futures an argument stands for.
template <class Arg>
std::size_t count_stored_inputs([[maybe_unused]] const Arg& argument) noexcept {
    if constexpr (is_stored_input<Arg> && wire::detail::is_a<Arg, std::vector>) {
        return argument.size();
    } else {
        return is_stored_input<Arg> ? 1 : 0;
    }
}

template <class Input>
void add_stored_input(flow_builder& call, const Input& input) {
    if constexpr (is_object<Input>) {
        call.add(flow_value_of(input.state()));
    } else if constexpr (wire::detail::is_a<Input, std::vector>) {
        call.add(encode_flow_value<std::uint64_t>(input.size(), flow_value::kind::list));
        for (const auto& each : input) detail::add_stored_input(call, each);
    } else {
        call.add(input.output());
    }
}

template <class Kept, class T>
task<flow_value> encode_when_ready(future<T> input) {
    T value = co_await std::move(input);
    wire::detail::refuse_sliced<Kept>(value);
    co_return encode_flow_value<Kept>(static_cast<Kept>(std::move(value)));
}

template <class Parameter, class Arg>
void add_flow_argument(flow_builder& call, Arg&& argument) {
    using kept = wire::kept_t<Parameter>;
    if constexpr (std::is_same_v<std::decay_t<Arg>, kept>) {
        call.add(encode_flow_value(argument));
    } else if constexpr (std::is_convertible_v<Arg, kept>) {
        const std::tuple<kept> converted(std::forward<Arg>(argument));
        call.add(encode_flow_value(std::get<0>(converted)));
    } else if constexpr (is_future<std::decay_t<Arg>>) {
        check_future_argument<kept, Arg>();
        call.add(encode_when_ready<kept>(std::forward<Arg>(argument)));
    } else if constexpr (is_stored_input<std::decay_t<Arg>>) {
        static_assert(std::is_same_v<input_value_t<Arg>, wire::owned_t<Parameter>>,
                      "covey: an object<T> or object_future<T> needs a parameter of type T, const T&, or a span or string_view of it");
        add_stored_input(call, argument);
    } else {
        static_assert(wire::detail::never<Arg>, "covey: an argument does not convert to the parameter type of the function");
    }
}

// ---- the function

/// The type through which a parameter gets its value.
template <class Parameter>
struct passed_as : std::type_identity<Parameter> {};
template <class T>
    requires(!wire::element_view<T> && (object_form<T>::is_encoded || object_form<T>::is_range) && !maybe_changeable<T>)
struct passed_as<const T&> : std::type_identity<const shared_input<T>&> {};

/// The signature by which a function is invoked.
template <class Function>
struct sharing_signature;
template <class R, class... Ps>
struct sharing_signature<R(Ps...)> : signature<R, typename passed_as<Ps>::type...> {
    /// A bit for each of the first 64 parameters that is a shared_input.
    static constexpr std::uint64_t shared = [] {
        std::uint64_t bits = 0;
        [[maybe_unused]] std::uint64_t next = 1;
        ((bits |= std::is_same_v<Ps, typename passed_as<Ps>::type> ? 0 : next, next <<= std::is_same_v<Ps, context&> ? 0 : 1), ...);
        return bits;
    }();
};

/// What becomes of a function's result.
enum class flow_mode : std::uint8_t { returned, stored, split };

/// Fetches the inputs, runs the function and stores its result. It is sent as a lambda is.
template <class F, class Signature, flow_mode Mode>
class flow_runner {
public:
    static constexpr bool may_store = Mode != flow_mode::returned && !always_small<typename Signature::result>;
    static constexpr bool is_coroutine = Signature::is_coroutine;

    explicit constexpr flow_runner(const F& f) noexcept : m_f(f) {}

    task<flow_reply> operator()(context& ctx, std::vector<flow_value> values) const { return run(&ctx, flow_reader(std::move(values))); }

private:
    using result = typename Signature::result;
    using sharing = sharing_signature<typename Signature::by_reference>;

    task<flow_reply> run(context* ctx, flow_reader inputs) const {
        dependent<flow_reply, result> reply;
        if (inputs.must_fetch()) reply.lost = co_await inputs.fetch(sharing::shared);
        if (!reply.lost.empty()) co_return reply;
        if constexpr (std::is_void_v<result>) {
            co_await invoke(ctx, &inputs);
            reply.results.emplace_back();
        } else if constexpr (Mode == flow_mode::stored && has_flat_body<result>) {
            result value = co_await invoke(ctx, &inputs);
            reply.results.push_back(co_await detail::store_moved_result(std::move(value)));
        } else {
            const result value = co_await invoke(ctx, &inputs);
            if constexpr (Mode == flow_mode::split) {
                std::vector<task<flow_value>> outputs = store_each(value);
                for (task<flow_value>& each : outputs) reply.results.push_back(co_await std::move(each));
            } else if constexpr (Mode == flow_mode::stored) {
                reply.results.push_back(co_await detail::store_result(value));
            } else {
                reply.results.push_back(encode_flow_value(value));
            }
        }
        co_return reply;
    }

    task<result> invoke(context* ctx, flow_reader* inputs) const {
        auto arguments = inputs->read_all(std::type_identity<typename sharing::values>());
        if constexpr (Signature::is_coroutine) {
            co_return co_await sharing::invoke(m_f, *ctx, arguments);
        } else {
            co_return sharing::invoke(m_f, *ctx, arguments);
        }
    }

    static std::vector<task<flow_value>> store_each(const value_or_monostate<result>& value) {
        std::vector<task<flow_value>> outputs;
        std::apply([&](const auto&... each) { (outputs.push_back(detail::store_result(each)), ...); }, value);
        return outputs;
    }

    [[no_unique_address]] F m_f;
};

template <class Runner>
class typed_flow_call final : public flow_call {
public:
    typed_flow_call(const call_options& how, const Runner& runner) : flow_call(how), m_runner(runner) {
        traits.function = &typeid(Runner);
        traits.may_store = Runner::may_store;
        traits.is_coroutine = Runner::is_coroutine;
    }

    task<flow_reply> send(const call_options& how, request_ptr what, std::vector<flow_value> values, start_gate* gate) const override {
        using target = call_target<Runner, std::vector<flow_value>>;
        using sent = typename target::signature::values;
        return remote_call<awaited_call<typename target::signature>, typename target::kept, sent>(
            how, std::move(what), target::entry(m_runner), target::keep(m_runner), sent(std::move(values)), gate);
    }

private:
    const Runner m_runner;
};

template <class F, class... Args>
using flow_result_of = remote_result<F, input_value_t<Args>...>;

template <class F>
struct flow_starter<F, void> {
    template <flow_mode Mode, class... Args>
    static flow_builder build(const call_options& options, const F& f, Args&&... args) {
        using target = call_target<F, input_value_t<Args>...>;
        using signature = typename target::signature;
        static_assert(signature::arity == sizeof...(Args), "covey: wrong number of arguments for this function");
        static_assert(!signature::reads_stream && !signature::gives_stream, "covey: a dataflow call cannot take or return a stream");
        static_assert(signature::check());
        using runner = flow_runner<decltype(portable_function<target>(f)), signature, Mode>;
        const std::size_t inputs = (std::size_t{0} + ... + count_stored_inputs(args));
        flow_builder builder(make_recycled<typed_flow_call<runner>>(options, runner(portable_function<target>(f))), sizeof...(Args),
                             inputs);
        if constexpr (signature::may_slice) signature::template refuse_sliced<is_generic_lambda<F>>(args...);
        add_arguments(builder, std::type_identity<typename signature::parameters>(), std::forward<Args>(args)...);
        return builder;
    }

    /// For remote() and spawn().
    template <class... Args>
    static auto call(const call_options& options, const F& f, Args&&... args) {
        return call_through(nullptr, options, f, std::forward<Args>(args)...);
    }
    /// For a map. The gate must outlive the task.
    template <class... Args>
    static auto call_through(start_gate* gate, const call_options& options, const F& f, Args&&... args) {
        return read_result<flow_result_of<F, Args...>>(build<flow_mode::returned>(options, f, std::forward<Args>(args)...).call(gate));
    }

private:
    template <class... Parameters, class... Args>
    static void add_arguments([[maybe_unused]] flow_builder& builder, std::type_identity<std::tuple<Parameters...>>, Args&&... args) {
        (add_flow_argument<std::decay_t<Parameters>>(builder, std::forward<Args>(args)), ...);
    }

    template <class T>
    static task<T> read_result(task<std::vector<flow_value>> calling) {
        flow_reader reader(co_await std::move(calling));
        if constexpr (!std::is_void_v<T>) co_return reader.read(std::type_identity<T>());
    }
};

}  // namespace covey::detail
