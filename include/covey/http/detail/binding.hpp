// Converts a request to a function's arguments, and the function's result to a response.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/options.hpp>
#include <covey/http/detail/offload.hpp>
#include <covey/http/detail/schema.hpp>
#include <covey/http/form_data.hpp>
#include <covey/wire/held_view.hpp>

#include <tuple>

namespace covey::http::detail {

// ---- signatures

/// Stands for a `const request&` among stored arguments.
struct request_ref {
    const request* message;
    operator const request&() const noexcept { return *message; }
};

template <class P>
using stored = std::conditional_t<std::same_as<std::decay_t<P>, request>, request_ref, wire::owned_t<std::decay_t<P>>>;

template <class F>
struct arguments_of {};
template <class R, class... Ps, bool Nothrow>
struct arguments_of<R (*)(Ps...) noexcept(Nothrow)> : std::type_identity<std::tuple<stored<Ps>...>> {};
template <class R, class... Ps, bool Nothrow>
struct arguments_of<R (*)(context&, Ps...) noexcept(Nothrow)> : arguments_of<R (*)(Ps...)> {};
template <class R, class T, class... Ps, bool Nothrow>
struct arguments_of<R (T::*)(Ps...) noexcept(Nothrow)> : arguments_of<R (*)(Ps...)> {};
template <class R, class T, class... Ps, bool Nothrow>
struct arguments_of<R (T::*)(Ps...) const noexcept(Nothrow)> : arguments_of<R (*)(Ps...)> {};
template <class F>
    requires requires { &F::operator(); }
struct arguments_of<F> : arguments_of<decltype(&F::operator())> {};

/// A handle says what one caller passes if that differs from the method's parameters, as it does for batched methods.
template <class Handle, auto M>
struct method_arguments : arguments_of<decltype(M)> {};
template <class Handle, auto M>
    requires requires { typename Handle::template arguments<M>; }
struct method_arguments<Handle, M> : std::type_identity<typename Handle::template arguments<M>> {};

/// A handle whose calls never run user code on the caller's scheduler.
template <class Handle>
concept control_safe = Handle::is_control_safe;

/// A method and its handle as a function object.
template <auto M, class Handle>
struct bound_method {
    /// The arguments must outlive the result, because the method may take views of them.
    template <class... Args>
    auto operator()(Args&&... args) const {
        return handle.template call_with<M>(call_options{.idempotent = idempotent}, std::forward<Args>(args)...);
    }
    Handle handle;
    bool idempotent;
};

// ---- arguments

/// Parses JSON from a request within its limits. Throws status_error, as does everything that reads arguments.
json parse_body(const exchange& current, std::string_view text);
/// For a route that reads no body. Some clients always send one, so only a JSON object with members or a form is refused.
void refuse_parameters_in_body(const exchange& current);
/// Returns a parameter's text as a number or boolean if it is one, and otherwise as a string.
json parse_scalar(std::string_view text);
std::vector<std::string_view> values_of(const exchange& current, std::size_t index);
[[noreturn]] void throw_invalid(std::string_view where, const error& cause);
[[noreturn]] void throw_wrong_count(std::string_view name, std::size_t count);

inline wire::json_options leniency_of(const route& of) noexcept {
    return {of.options.allow_missing_fields, of.options.allow_unknown_fields};
}

template <class T>
T convert(const json& value, std::string_view where, wire::json_options leniency = {}) {
    try {
        return wire::from_json<T>(value, leniency);
    } catch (const error& e) {
        throw_invalid(where, e);
    }
}

template <class T>
T read_parameter(std::string_view name, std::span<const std::string_view> given) {
    if constexpr (wire::detail::is_a<T, std::optional>) {
        if (given.empty()) return std::nullopt;
        return read_parameter<typename T::value_type>(name, given);
    } else if constexpr (wire::detail::is_a<T, std::vector>) {
        T all;
        for (const std::string_view& each : given) all.push_back(read_parameter<typename T::value_type>(name, {&each, 1}));
        return all;
    } else {
        if (given.size() != 1) throw_wrong_count(name, given.size());
        if constexpr (std::same_as<T, std::string>) {
            return std::string(given[0]);
        } else {
            return convert<T>(parse_scalar(given[0]), name);
        }
    }
}

template <class T, bool KeepsBody>
T read_argument(exchange& current, std::size_t& next_index) {
    request& message = current.message;
    if constexpr (std::same_as<T, request_ref>) {
        return {&message};
    } else if constexpr (std::same_as<T, bytes>) {
        return {KeepsBody ? message.body : std::move(message.body), std::string(message.header("content-type").value_or(""))};
    } else if constexpr (std::same_as<T, form_data>) {
        return parse_form(message.header("content-type").value_or(""), message.body);
    } else {
        const route& matched = *current.matched;
        const std::size_t index = next_index++;
        if (index < matched.names.size()) return read_parameter<T>(matched.names[index], values_of(current, index));
        const bool is_absent = wire::detail::nullable<T> && message.body.empty();
        return convert<T>(is_absent ? json() : parse_body(current, message.body), "body", leniency_of(matched));
    }
}

// ---- results

/// Throws status_error for text that is not UTF-8.
std::string json_text(const json& value);
/// The same with escapes for the Unicode line breaks, at which some clients split an event.
std::string event_text(const json& value);

/// Rejoins the characters that a stream of tokens splits.
class token_joiner {
public:
    /// Moves an unfinished character to the next token. Returns false if that was all of this one.
    bool complete(std::string& token);
    /// Throws status_error if the last character is unfinished.
    void finish() const;

private:
    std::string m_unfinished;
};

template <class T>
response to_response(T& value) {
    if constexpr (std::same_as<T, response>) {
        return std::move(value);
    } else if constexpr (std::same_as<T, bytes>) {
        return response(200, std::move(value.data), value.content_type);
    } else if constexpr (std::same_as<T, const char*> || std::same_as<T, std::string_view>) {
        return response(200, json_text(std::string(value)), json_type);
    } else {
        return response(200, json_text(wire::to_json(value)), json_type);
    }
}

template <class T>
server_event to_event(T& value) {
    if constexpr (std::same_as<T, server_event>) {
        return std::move(value);
    } else {
        return {.data = event_text(wire::to_json(value))};
    }
}

// ---- descriptions

template <class T>
void describe_input(operation& out) {
    if constexpr (std::same_as<T, bytes>) {
        out.add_input(any_type, json::object(), true);
    } else if constexpr (std::same_as<T, form_data>) {
        out.add_input("multipart/form-data", schema_set::simple("object"), false);
    } else if constexpr (!std::same_as<T, request_ref>) {
        out.add_input(json_type, out.schemas.of<T>(), wire::detail::nullable<T>);
    }
}

template <class R>
void describe_output(operation& out) {
    if constexpr (covey::detail::is_task<R>) {
        describe_output<std::decay_t<typename R::value_type>>(out);
    } else if constexpr (std::is_void_v<R>) {
        out.set_output(nullptr, json());
    } else if constexpr (std::same_as<R, bytes> || std::same_as<R, response>) {
        out.set_output(any_type, json::object());
    } else if constexpr (std::same_as<R, stream<server_event>>) {
        out.set_output(events_type, json::object());
    } else if constexpr (covey::detail::is_stream<R>) {
        out.set_output(events_type, out.schemas.of<typename R::value_type>());
    } else {
        out.set_output(json_type, out.schemas.of<R>());
    }
}

template <class R, class... Args>
void describe(operation& out) {
    (describe_input<Args>(out), ...);
    out.end_inputs();
    describe_output<R>(out);
}

// ---- handlers

template <class F, class Arguments>
class binding;

// GCC warns when the frame of a coroutine in a header holds a type without linkage, such as the user's lambda.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif
template <class F, class... Args>
class binding<F, std::tuple<Args...>> {
    static_assert(std::is_invocable_v<const F&, Args...>,
                  "covey: a route's function runs on many threads at once: remove `mutable`, and take values or const references");

public:
    using result = std::decay_t<std::invoke_result_t<const F&, Args...>>;

    static route attach(route to, F function) {
        to.check_arity(sizeof...(Args) - count_of<request_ref>, count_of<request_ref> != 0, count_of<bytes> + count_of<form_data> != 0);
        to.reads_request = count_of<request_ref> != 0;
        to.handler = binding(std::move(function));
        to.describe = &describe<result, Args...>;
        return to;
    }

    task<response> operator()(exchange* current) const {
        std::optional<std::tuple<Args...>> decoded;
        if (count_of<bytes> == 0 && must_offload(*current, current->message.body)) {
            co_await offload(current, [&] { decoded.emplace(read(*current)); });
        } else {
            decoded.emplace(read(*current));
        }
        std::tuple<Args...>& arguments = *decoded;
        if constexpr (covey::detail::is_stream<result>) {
            co_return response(events(current, std::move(arguments)));
        } else if constexpr (std::is_void_v<result>) {
            call(arguments);
            co_return response();
        } else if constexpr (std::same_as<result, task<void>>) {
            co_await call(arguments);
            co_return response();
        } else if constexpr (covey::detail::is_task<result>) {
            auto value = co_await call(arguments);
            if (detail::must_offload(*current, value)) co_return co_await to_large_response(current, &value);
            co_return detail::to_response(value);
        } else {
            result value = call(arguments);
            if (detail::must_offload(*current, value)) co_return co_await to_large_response(current, &value);
            co_return detail::to_response(value);
        }
    }

private:
    template <class T>
    static constexpr std::size_t count_of = (std::size_t{std::same_as<Args, T>} + ... + 0);

    explicit binding(F function) : m_function(std::move(function)) {}

    static std::tuple<Args...> read(exchange& current) {
        if (count_of<request_ref> == 0 && sizeof...(Args) == current.matched->names.size()) refuse_parameters_in_body(current);
        [[maybe_unused]] std::size_t index = 0;
        return std::tuple<Args...>{read_argument<Args, count_of<request_ref> != 0>(current, index)...};
    }

    result call(std::tuple<Args...>& arguments) const { return std::apply(m_function, std::move(arguments)); }

    template <class T>
    static task<response> to_large_response(const exchange* current, T* value) {
        response answer;
        co_await offload(current, [&] { answer = detail::to_response(*value); });
        co_return std::move(answer);
    }

    /// Owns the arguments, which the function may take by reference.
    stream<server_event> events(const exchange* current, std::tuple<Args...> arguments) const {
        result items = call(arguments);
        token_joiner tokens;
        while (auto item = co_await items.next()) {
            if constexpr (std::same_as<typename result::value_type, std::string>) {
                if (!tokens.complete(*item)) continue;
            }
            server_event converted;
            if (detail::must_offload(*current, *item)) {
                co_await offload(current, [&] { converted = detail::to_event(*item); });
            } else {
                converted = detail::to_event(*item);
            }
            co_yield std::move(converted);
        }
        tokens.finish();
    }

    F m_function;
};
#pragma GCC diagnostic pop

template <class F>
route bind_function(route to, F function) {
    return binding<F, typename arguments_of<F>::type>::attach(std::move(to), std::move(function));
}

template <auto M, class Handle>
using method_binding = binding<bound_method<M, Handle>, typename method_arguments<Handle, M>::type>;

template <auto M, class Handle>
route bind_method(route to, const Handle& handle) {
    if (control_safe<Handle>) to.options.never_blocks = true;
    const bool idempotent = to.options.idempotent;
    return method_binding<M, Handle>::attach(std::move(to), {handle, idempotent});
}

}  // namespace covey::http::detail
