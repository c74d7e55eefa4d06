// A route without its C++ types.
#pragma once

#include <covey/core/function.hpp>
#include <covey/http/detail/exchange.hpp>
#include <covey/http/route_options.hpp>
#include <covey/task/task.hpp>

namespace covey::http::detail {

class operation;

struct route {
    struct segment {
        bool is_placeholder = false;
        std::string text;  // empty for a placeholder
        friend auto operator<=>(const segment&, const segment&) = default;
    };

    /// Throws errc::bad_argument for an invalid pattern.
    route(std::string_view verb, std::string_view pattern, const route_options& given);
    /// Throws errc::bad_argument unless a function with so many values (parameters other than the request) fits the pattern.
    void check_arity(std::size_t values, bool takes_request, bool takes_bytes) const;
    [[noreturn]] void refuse(std::string_view problem) const;

    std::string method, path, summary;
    route_options options;
    std::vector<segment> segments;
    std::vector<std::string> names;  // path parameters, then query parameters
    std::size_t path_names = 0;
    bool reads_request = false;
    bool is_default = false;  // a later route with its method and path replaces it
    bool is_probe = false;    // exempt from max_in_flight
    unique_function<task<response>(exchange*)> handler;
    void (*describe)(operation&) = nullptr;  // null: not in the OpenAPI document
    unique_function<task<bool>()> is_ready;  // of a model; may be empty
};

/// Sets the route and the path parameters, or returns 404 or 405.
std::optional<response> find_route(const routes& table, exchange& incoming);
/// Returns 400 if the request has a query parameter that its route cannot read.
std::optional<response> check_query(const exchange& incoming);
bool has_route(const routes& table, std::string_view method, std::string_view path);
void add_openapi_route(routes& table);

}  // namespace covey::http::detail
