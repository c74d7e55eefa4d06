// Finds where an HTTP/1.x message ends, so that its bytes can be passed on as they are.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

namespace peerd::relaying {

struct message_head {
    int status = 0;  ///< of a response
    bool is_idempotent = false;
    bool is_head = false;
    bool is_connect = false;
    bool expects_body = false;  ///< the method is POST, PUT or PATCH
    bool is_http_11 = false;
    bool keep_alive = false;
    bool has_body = false;
    bool has_length = false;
    bool ends_with_connection = false;
    bool has_forwarding_fields = false;
    bool has_upgrade = false;
    bool has_hop_fields = false;  ///< fields that concern only this connection
    bool is_grpc = false;
};

struct message_fault {
    int status = 400;  ///< for a request
    std::string reason;
    bool is_about_length = false;  ///< two readers could disagree on where the body ends
};

/// Reads one message. Pass it the bytes that it has not taken again, with the new ones after them.
class message_reader {
public:
    /// Also bounds a chunk's header and the trailers.
    static constexpr std::size_t max_head_bytes = std::size_t{64} << 10;

    static std::unique_ptr<message_reader> for_request();
    static std::unique_ptr<message_reader> for_response(bool answers_head);
    virtual ~message_reader() = default;

    /// Returns the length of the head, or 0 if it is incomplete or has a fault.
    virtual std::size_t read_head(std::string_view input) = 0;
    /// Returns how many bytes belong to the body. It never takes the last line of a body that has a fault.
    virtual std::size_t read_body(std::string_view input) = 0;

    /// Returns null until `read_head` has succeeded.
    virtual const message_head* head() const noexcept = 0;
    virtual const message_fault* fault() const noexcept = 0;
    virtual bool is_complete() const noexcept = 0;

    /// If set, `read_body` calls it with the content, which has no chunk framing.
    std::function<void(std::string_view)> on_content;
    /// The same for the name and the untrimmed value of each trailer.
    std::function<void(std::string_view, std::string_view)> on_trailer;
};

}  // namespace peerd::relaying
