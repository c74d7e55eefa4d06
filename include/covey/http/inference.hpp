// The REST routes of the Open Inference Protocol, which KServe and Triton clients use.
#pragma once

#include <covey/http/routes.hpp>
#include <covey/http/tensor.hpp>

namespace covey::http {

namespace detail {

/// A model without its C++ types. It has one of the two functions. The tensors and the prompt outlive the result.
struct model {
    model_info info;
    unique_function<task<tensors>(tensors&&)> infer;
    unique_function<stream<std::string>(std::string&&, const json& parameters)> generate;
    unique_function<task<bool>()> is_ready;
    bool is_control_safe = false;
};

template <class Handle>
task<bool> last_known_readiness(Handle handle) {
    co_return handle.is_ready();
}

template <class Handle>
task<void> termination_of(Handle handle) {
    static_cast<void>(co_await handle.terminated());
}
/// Returns false if an actor's end is reported at once.
task<bool> is_alive(task<void> termination);

/// Throws status_error if the JSON object has a key other than these.
void refuse_other_keys(const json& object, std::initializer_list<std::string_view> known, std::string_view where);

template <class Handle>
model model_of(const model_info& info, const Handle& handle) {
    model made;
    made.info = info;
    made.is_control_safe = control_safe<Handle>;
    if constexpr (requires { handle.check_ready(); }) {
        made.is_ready = [handle] { return handle.check_ready(); };
    } else if constexpr (requires { handle.is_ready(); }) {
        made.is_ready = [handle] { return last_known_readiness(handle); };
    } else if constexpr (requires { handle.terminated(); }) {
        made.is_ready = [handle] { return is_alive(termination_of(handle)); };
    }
    return made;
}

void add_model_routes(routes& table, model added, route_options options);

}  // namespace detail

/// Serves a method `tensors M(tensors)`, which may be batched, at /v2/models/NAME/infer, and adds the health and metadata routes.
/// Throws errc::bad_argument for an invalid description or a name that is taken.
template <auto M, method_handle<M> Handle>
    requires std::same_as<typename detail::method_binding<M, Handle>::result, task<tensors>>
void add_model(routes& table, const model_info& info, const Handle& handle, const route_options& options = {}) {
    detail::model added = detail::model_of(info, handle);
    added.infer = detail::bound_method<M, Handle>{handle, options.idempotent};
    detail::add_model_routes(table, std::move(added), options);
}

/// Serves a method `stream<std::string> M(std::string prompt)` at /v2/models/NAME/generate and generate_stream. An optional second
/// parameter is a struct that takes the request's `parameters` and its other members. Missing fields keep their defaults, and unknown
/// ones get status 400 unless the options allow them. Throws as `add_model`.
template <auto M, method_handle<M> Handle>
    requires std::same_as<typename detail::method_binding<M, Handle>::result, stream<std::string>>
void add_generator(routes& table, std::string_view name, const Handle& handle, const route_options& options = {}) {
    using arguments = typename detail::method_arguments<Handle, M>::type;
    detail::model added = detail::model_of({std::string(name), {{"text_input", "BYTES", {1}}}, {{"text_output", "BYTES", {1}}}}, handle);
    const detail::bound_method<M, Handle> method{handle, options.idempotent};
    const wire::json_options lenient{.allow_missing = true, .allow_unknown = options.allow_unknown_fields};
    added.generate = [method, lenient](std::string&& prompt, const detail::json& parameters) {
        if constexpr (std::tuple_size_v<arguments> == 1) {
            if (!lenient.allow_unknown) detail::refuse_other_keys(parameters, {}, "parameters.");
            return method(std::move(prompt));
        } else {
            return method(std::move(prompt), detail::convert<std::tuple_element_t<1, arguments>>(parameters, "parameters", lenient));
        }
    };
    detail::add_model_routes(table, std::move(added), options);
}

}  // namespace covey::http
