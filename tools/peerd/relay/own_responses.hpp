// The responses that the relay gives itself. Each closes the client's connection, or its stream.
#pragma once

#include <peerd/relay/http_head.hpp>

namespace peerd::relaying {

inline constexpr std::string_view missing_token = "missing or wrong token; send the header Authorization: Bearer TOKEN";

std::string json_response(int status, std::string_view body, const message_head& request);
/// `reason` must be ASCII that needs no escaping in JSON. A gRPC call gets it as its status.
std::string error_response(int status, std::string_view reason, const message_head& request);

/// Returns the gRPC status that stands for an HTTP status.
int grpc_status_of(int status) noexcept;
std::string grpc_status_fields(int status, std::string_view reason);

/// Returns a response without a body. `fields`: whole lines.
std::string empty_response(int status, std::string_view fields);

}  // namespace peerd::relaying
