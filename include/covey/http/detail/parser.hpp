// Parses one request. Only its implementation includes Boost.
#pragma once

#include <covey/http/message.hpp>
#include <covey/http/options.hpp>

#include <memory>

namespace covey::http::detail {

/// What a request's headers say about the connection.
struct framing {
    bool is_http_11 = true;
    bool is_head = false;
    bool keep_alive = false;
    bool expects_continue = false;
    bool is_chunked = false;
    std::uint64_t content_length = 0;
};

/// The read functions remove what they used from `input`, and the caller passes the remainder again with further bytes.
/// They throw status_error.
class parser {
public:
    /// Both arguments must outlive the parser.
    static std::unique_ptr<parser> create(request& into, const server_limits& limits);
    virtual ~parser() = default;

    /// Returns nothing until the request line and the headers are complete.
    virtual std::optional<framing> read_head(std::string_view& input) = 0;
    /// Returns true when the request is complete.
    virtual bool read_body(std::string_view& input) = 0;
};

std::string_view reason_phrase(int status);

}  // namespace covey::http::detail
