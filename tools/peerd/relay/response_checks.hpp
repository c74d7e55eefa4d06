// Corrects the responses of a program that does not know of its gateway.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace peerd::relaying {

struct answered_request {
    std::string_view head;           ///< as the program got it
    std::string_view kept_prefix;    ///< paths outside it may be those of other apps
    std::uint16_t replica_port = 0;  ///< 0: unknown
    bool is_tls = false;
};

inline bool needs_response_check(int status) noexcept { return status == 201 || status == 202 || (status / 100 == 3 && status != 304); }
/// Returns the response's head, with the gateway's address in place of one at which clients cannot reach the program.
std::string checked_response_head(std::string_view head, const answered_request& request);
/// Takes a response's head for the client, and keeps its cookies from the port's other apps. `is_stripped`: the program does not see the
/// prefix.
void confine_cookies(std::string& head, std::string_view prefix, bool is_stripped);

}  // namespace peerd::relaying
