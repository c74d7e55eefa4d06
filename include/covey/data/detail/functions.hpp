// Adapts users' functions and classes to batch_function and batch_model.
#pragma once

#include <covey/actor/hooks.hpp>
#include <covey/call/result.hpp>
#include <covey/data/detail/plan.hpp>
#include <covey/data/rows.hpp>
#include <covey/object/object.hpp>

#include <array>
#include <bit>
#include <concepts>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>
#include <vector>

namespace covey::data::detail {

/// How an extra argument is stored.
template <class Arg>
using stored = std::conditional_t<std::is_convertible_v<Arg, std::string_view>, std::string, std::decay_t<Arg>>;

/// The type of `covey::fn<f>`.
template <class F>
concept named_function = requires { F::function; };

/// A lambda or `fn<f>`, with its extra arguments.
template <class F, class... Args>
class bound_function {
    using closure = std::array<std::uint8_t, sizeof(F)>;
    using state = std::tuple<closure, std::tuple<Args...>>;

public:
    template <class... Given>
    static packed pack(const F& f, const Given&... args) {
        static_assert(!std::is_pointer_v<F>, "covey: a function pointer is invalid on another peer: write covey::fn<f>");
        static_assert(std::is_empty_v<F> || (std::is_trivially_copyable_v<F> && std::is_standard_layout_v<F>),
                      "covey: this lambda has a capture that cannot be sent as bytes (a reference, a string, a container): pass it as an "
                      "argument after the lambda");
        wire::detail::check_captures(f);
        closure bytes{};
        if constexpr (!std::is_empty_v<F>) std::memcpy(bytes.data(), std::addressof(f), sizeof f);
        return packed::from(state(bytes, std::tuple<Args...>(args...)));
    }
    template <class... Given>
    static user_code code_of(const F& f, const Given&... args) {
        user_code code{.is_called = true, .names = fnv1a(typeid(F).name())};
        code.add_captures(f);
        (code.add_argument<Args>(Args(args)), ...);
        return code;
    }
    explicit bound_function(const packed& from) : bound_function(from.unpack<state>()) {}

    template <class Input>
    decltype(auto) operator()(const Input& input) const {
        if constexpr (named_function<F>) {
            return std::apply([&input](const Args&... each) -> decltype(auto) { return F::function(input, each...); }, m_arguments);
        } else {
            return std::apply([&](const Args&... each) -> decltype(auto) { return m_function(input, each...); }, m_arguments);
        }
    }

private:
    explicit bound_function(state from) : m_function(std::bit_cast<F>(std::get<0>(from))), m_arguments(std::move(std::get<1>(from))) {}

    F m_function;
    std::tuple<Args...> m_arguments;
};

template <class F>
struct callable_of {
    using type = const F&;
};
template <named_function F>
struct callable_of<F> {
    using type = decltype(F::function);
};
template <class F>
using callable = typename callable_of<std::decay_t<F>>::type;

/// F can be called with an Input and the extra arguments.
template <class F, class Input, class... Args>
concept function_of = std::is_invocable_v<callable<F>, const Input&, const stored<Args>&...>;
template <class F, class Input, class... Args>
using result_of = std::decay_t<std::invoke_result_t<callable<F>, const Input&, const stored<Args>&...>>;

/// The row type of what a function returns for several rows.
template <class Results>
struct element_of {
    using type = std::iter_value_t<decltype(std::begin(std::declval<Results&>()))>;
};
template <>
struct element_of<batch> {
    using type = batch;
};
template <class R>
struct element_of<std::vector<result<R>>> {
    using type = R;
};
template <class Results>
struct element_of<task<Results>> : element_of<Results> {};
template <class Results>
using element = typename element_of<Results>::type;

/// What a function of several rows takes.
template <class T>
using batch_input = std::conditional_t<row<T>, std::span<const T>, batch>;

template <class T>
column_type type_of() {
    if constexpr (row<T>) {
        return row_type<T>();
    } else {
        return {};
    }
}

template <class Results>
batch results_to_batch(const Results& results) {
    if constexpr (std::same_as<Results, batch>) {
        return results;
    } else if constexpr (std::same_as<Results, std::vector<result<element<Results>>>>) {
        row_writer<element<Results>> writer;
        for (const auto& each : results) writer.append(each.value());
        return std::move(writer).finish();
    } else {
        return to_batch(results);
    }
}

// ---- functions

template <class T, class R, bool Flattens, class Function>
struct row_mapper final : batch_function {
    explicit row_mapper(const packed& state) : function(state) {}

    batch apply(const batch& rows, std::int64_t& offset, const apply_limits& limits) override {
        const row_reader<T> reader(rows);
        row_writer<R> writer;
        T input = wire::make_placeholder<T>();
        for (const std::int64_t end = limits.end_from(offset, rows); offset < end && writer.bytes() < limits.bytes_max; ++offset) {
            limits.throw_if_stopped();
            reader.load(offset, input);
            bool has_returned = false;
            try {
                decltype(auto) results = limits.call(function, input);
                has_returned = true;
                if constexpr (Flattens) {
                    for (const auto& each : results) {
                        writer.append(each);
                        limits.tracker->origins.push_back(offset);
                    }
                } else {
                    writer.append(results);
                    limits.tracker->origins.push_back(offset);
                }
            } catch (...) {
                if (has_returned) throw;
                limits.tracker->on_error(offset, 1);
            }
        }
        return std::move(writer).finish();
    }

    Function function;
};

template <class T, class Function>
struct row_filter final : batch_function {
    explicit row_filter(const packed& state) : function(state) {}

    batch apply(const batch& rows, std::int64_t& offset, const apply_limits& limits) override {
        const row_reader<T> reader(rows);
        std::string keep;
        T input = wire::make_placeholder<T>();
        const std::int64_t begin = offset;
        for (const std::int64_t end = limits.end_from(offset, rows); offset < end; ++offset) {
            limits.throw_if_stopped();
            reader.load(offset, input);
            keep.push_back('\0');
            try {
                if (limits.call(function, input)) keep.back() = '\1';
            } catch (...) {
                limits.tracker->on_error(offset, 1);
            }
            if (keep.back() != '\0') limits.tracker->origins.push_back(offset);
        }
        return filter_rows(slice_rows(rows, begin, offset - begin), keep);
    }

    Function function;
};

template <class T, class R, class Function>
struct batch_mapper final : batch_function {
    explicit batch_mapper(const packed& state) : batch_mapper(state.unpack<std::pair<packed, std::int64_t>>()) {}
    explicit batch_mapper(const std::pair<packed, std::int64_t>& state) : function(state.first), batch_size(state.second) {}

    batch apply(const batch& rows, std::int64_t& offset, const apply_limits& limits) override {
        const batch some = slice_rows(rows, offset, single_rows > 0 ? 1 : batch_size);
        const std::int64_t count = row_count(some);
        offset += count;
        if (single_rows > 0) --single_rows;
        if constexpr (row<R>) {
            if (count == 0) return row_writer<R>().finish();
        }
        const rows_of<T> input = to_rows<T>(some);
        try {
            return limits.call([this](const batch_input<T>& given) { return results_to_batch(function(given)); }, batch_input<T>(input));
        } catch (...) {
            limits.tracker->on_error(offset - count, count);
        }
        if (count > 1) {
            offset -= count;
            single_rows = count;
        }
        return nullptr;
    }

    Function function;
    std::int64_t batch_size;
    std::int64_t single_rows = 0;  ///< the rest of a batch that has failed
};

template <class Adapter>
std::unique_ptr<batch_function> make_function(const packed& state) {
    return std::make_unique<Adapter>(state);
}

template <class Adapter, class T, class Output = T>
step::operation function_step_of(packed state, const user_code& code, bool is_filter = false) {
    function_step made{decltype(function_step::make)::of<&make_function<Adapter>>(), std::move(state), is_filter, type_of<T>()};
    made.output = type_of<Output>();
    made.code = code;
    return made;
}

// ---- classes

template <class Class, class Results, class Input, bool TakesContext>
struct method_shape {
    using object = Class;
    using results = Results;
    using output = element<Results>;
    using input = std::conditional_t<std::same_as<Input, batch>, batch, std::remove_const_t<typename Input::element_type>>;
    static constexpr bool takes_context = TakesContext;
};
template <class C, class R, class P>
method_shape<C, R, std::decay_t<P>, false> shape_of(R (C::*)(P));
template <class C, class R, class P>
method_shape<C, R, std::decay_t<P>, false> shape_of(R (C::*)(P) const);
template <class C, class R, class P>
method_shape<C, R, std::decay_t<P>, true> shape_of(R (C::*)(context&, P));
template <class C, class R, class P>
method_shape<C, R, std::decay_t<P>, true> shape_of(R (C::*)(context&, P) const);
template <auto M>
using shape = decltype(shape_of(M));

template <template <auto...> class List, auto M>
constexpr auto only_method(List<M>* /*list*/) {
    return M;
}

/// Returns the one method in `Class::batched`, or else the call operator.
template <class Class>
constexpr auto batch_method() {
    if constexpr (requires { only_method(static_cast<typename Class::batched*>(nullptr)); }) {
        return only_method(static_cast<typename Class::batched*>(nullptr));
    } else {
        static_assert(
            requires { &Class::operator(); },
            "covey: this class needs one batched method or a call operator; or name the method: map_batches<&T::method>");
        return &Class::operator();
    }
}

template <class R>
inline constexpr bool is_task = false;
template <class R>
inline constexpr bool is_task<task<R>> = true;

template <class Class, auto M>
struct model_adapter final : batch_model {
    template <class... Args>
    explicit model_adapter(std::in_place_t, Args&&... args) : object(std::forward<Args>(args)...) {
        static_assert(covey::check_wrapped_hooks<Class>());
    }

    template <class Hook>
    static task<void> run_hook(Hook hook) {
        if constexpr (is_task<decltype(hook())>) {
            co_await hook();
        } else {
            hook();
        }
        co_return;
    }

    task<void> start([[maybe_unused]] context* about, [[maybe_unused]] double cores) override {
        if constexpr (std::derived_from<Class, foreign_model>) object.cores = cores;
        if constexpr (requires(Class& c) { c.on_start(*about); }) {
            return run_hook([this, about] { return object.on_start(*about); });
        } else if constexpr (requires(Class& c) { c.on_start(); }) {
            return run_hook([this] { return object.on_start(); });
        } else {
            return run_hook([] {});
        }
    }

    task<void> stop() override {
        if constexpr (requires(Class& c) { c.on_stop(); }) {
            return run_hook([this] { return object.on_stop(); });
        } else {
            return run_hook([] {});
        }
    }

    using input = typename shape<M>::input;

    task<batch> apply(batch rows, context* about) override { return run(to_rows<input>(rows), about); }

    task<batch> run(rows_of<input> values, context* about) {
        if constexpr (is_task<typename shape<M>::results>) {
            const auto results = co_await invoke(values, about);
            co_return results_to_batch(results);
        } else {
            co_return results_to_batch(invoke(values, about));
        }
    }

    auto invoke(const rows_of<input>& values, [[maybe_unused]] context* about) {
        if constexpr (shape<M>::takes_context) {
            return (object.*M)(*about, values);
        } else {
            return (object.*M)(values);
        }
    }

    Class object;
};

template <class Class, auto M, class... Args>
std::unique_ptr<batch_model> make_model(const packed& arguments) {
    auto values = arguments.unpack<std::tuple<Args...>>();
    return std::apply([](Args&... each) { return std::make_unique<model_adapter<Class, M>>(std::in_place, std::move(each)...); }, values);
}

template <class Class, auto M, class... Args>
pool_node pool_node_of(batch_options options, const Args&... args) {
    const std::tuple<stored<const Args&>...> values(args...);
    pool_node pool{.make = model_factory::of<&make_model<Class, M, stored<const Args&>...>>(),
                   .arguments = packed::from(values),
                   .resources = std::string(std::exchange(options.resources, {})),
                   .where = std::string(std::exchange(options.where, {})),
                   .input = type_of<typename shape<M>::input>(),
                   .output = type_of<typename shape<M>::output>()};
    pool.options = options;
    pool.code = {.is_called = true, .names = fnv1a(typeid(model_adapter<Class, M>).name())};
    std::apply([&pool](const auto&... each) { (pool.code.add_argument(each), ...); }, values);
    if constexpr (std::derived_from<Class, foreign_model>) pool.code.sources = fnv1a(Class::source_version(args...));
    return pool;
}

}  // namespace covey::data::detail
