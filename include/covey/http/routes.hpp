// The table that maps methods and paths to functions.
#pragma once

#include <covey/http/detail/binding.hpp>
#include <covey/http/message.hpp>
#include <covey/http/route_options.hpp>

#include <memory>
#include <vector>

namespace covey::http {

/// A function, or a lambda whose parameters are not `auto`.
template <class F>
concept route_function = requires { typename detail::arguments_of<F>::type; };

/// A service, actor or actor pool: a copyable handle with `call_with<M>(call_options, args...)`.
template <class Handle, auto M>
concept method_handle = std::is_class_v<Handle> && std::copy_constructible<Handle> && route_function<decltype(M)>;

/// Maps requests to functions. Copies share the functions, which run on many threads at once.
///
/// A pattern such as `/items/{id}?limit&tag` names the function's leading parameters in order. One more parameter takes the body, as JSON,
/// `bytes` or `form_data`. The result is sent as JSON, unless it is void, `bytes`, a `response` or a stream, which becomes server-sent events.
/// Adding a route throws errc::bad_argument if its pattern is invalid, is taken or does not fit the parameters.
class routes {
public:
    /// Adds a route that runs a function on this peer. `get` also answers HEAD, and `remove` answers DELETE. @{
    template <route_function F>
    void get(std::string_view pattern, F function, const route_options& options = {}) {
        add(detail::bind_function({"GET", pattern, options}, std::move(function)));
    }
    template <route_function F>
    void post(std::string_view pattern, F function, const route_options& options = {}) {
        add(detail::bind_function({"POST", pattern, options}, std::move(function)));
    }
    template <route_function F>
    void put(std::string_view pattern, F function, const route_options& options = {}) {
        add(detail::bind_function({"PUT", pattern, options}, std::move(function)));
    }
    template <route_function F>
    void patch(std::string_view pattern, F function, const route_options& options = {}) {
        add(detail::bind_function({"PATCH", pattern, options}, std::move(function)));
    }
    template <route_function F>
    void remove(std::string_view pattern, F function, const route_options& options = {}) {
        add(detail::bind_function({"DELETE", pattern, options}, std::move(function)));
    }
    /// @}

    /// Adds a route that calls the method M through a handle. @{
    template <auto M, method_handle<M> Handle>
    void get(std::string_view pattern, const Handle& handle, const route_options& options = {}) {
        add(detail::bind_method<M>({"GET", pattern, options}, handle));
    }
    template <auto M, method_handle<M> Handle>
    void post(std::string_view pattern, const Handle& handle, const route_options& options = {}) {
        add(detail::bind_method<M>({"POST", pattern, options}, handle));
    }
    template <auto M, method_handle<M> Handle>
    void put(std::string_view pattern, const Handle& handle, const route_options& options = {}) {
        add(detail::bind_method<M>({"PUT", pattern, options}, handle));
    }
    template <auto M, method_handle<M> Handle>
    void patch(std::string_view pattern, const Handle& handle, const route_options& options = {}) {
        add(detail::bind_method<M>({"PATCH", pattern, options}, handle));
    }
    template <auto M, method_handle<M> Handle>
    void remove(std::string_view pattern, const Handle& handle, const route_options& options = {}) {
        add(detail::bind_method<M>({"DELETE", pattern, options}, handle));
    }
    /// @}

    /// The same as `post`, for a method that returns a stream.
    template <auto M, method_handle<M> Handle>
        requires covey::detail::is_stream<typename detail::method_binding<M, Handle>::result>
    void events(std::string_view pattern, const Handle& handle, const route_options& options = {}) {
        post<M>(pattern, handle, options);
    }

    /// Returns the OpenAPI 3.1 document, which servers offer at /openapi.json.
    std::string openapi() const;

    /// For the library. @{
    void add(detail::route added);
    const std::vector<std::shared_ptr<const detail::route>>& all() const noexcept { return m_routes; }
    /// @}

    std::string title = "covey";  ///< The API's name in the OpenAPI document.
    std::string version = "1";    ///< The API's version in the OpenAPI document.
    /// Comma-separated origins, such as `https://app.example`, whose pages may call these routes and read the responses (CORS).
    /// `*` allows all, and needs a server with `token` or `allow_unauthenticated`. `start` throws errc::bad_argument otherwise.
    std::string allowed_origins{};

private:
    std::vector<std::shared_ptr<const detail::route>> m_routes;  // literal segments sort before placeholders
};

}  // namespace covey::http
