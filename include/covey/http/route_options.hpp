// The options of one route.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <string_view>

namespace covey::http {

/// The last argument of `routes::get` and its siblings.
struct route_options {
    /// A method call that is lost with its instance may run again. GET, PUT and DELETE routes are always idempotent.
    bool idempotent = false;
    /// The deadline of the handler and its whole stream (504). Zero means server_limits::request_timeout.
    duration timeout{};
    /// The route needs no token, and accepts requests from pages of any origin.
    bool is_public = false;
    /// Runs the function as control work, so it answers while user code holds every worker. It must be short and must not block.
    bool never_blocks = false;
    /// Missing JSON fields keep their defaults. Otherwise only optional fields may be missing.
    bool allow_missing_fields = false;
    /// JSON keys that name no field, and query parameters that the pattern does not name, are ignored.
    bool allow_unknown_fields = false;
    /// A description for the OpenAPI document.
    option_text summary{};
};

}  // namespace covey::http
