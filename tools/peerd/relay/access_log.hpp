// The lines of an app's access log at this gateway, until its daemon takes them. No I/O.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

namespace peerd::relaying {

/// Returns JSON members for the client and the request. The query is left out, because it may have a token.
std::string describe_request(std::string_view head, std::string_view client);

struct access_entry {
    std::string request;  ///< from `describe_request`
    int status = 0;
    std::uint64_t bytes = 0;  ///< of the response's body
    std::chrono::steady_clock::duration duration{};
    std::string_view replica{};
};

class access_log {
public:
    /// Lines beyond a few MiB are dropped, and a line says how many.
    void add(const access_entry& entry);
    /// Returns a JSON object in each line, whose first member is "time_ms".
    std::string take();

private:
    std::string m_lines;
    std::uint64_t m_dropped = 0;
};

}  // namespace peerd::relaying
