// An HTTP/2 connection, whose streams are channels that each carry one request and its response in the syntax of HTTP/1.1.
//
// So `exchange` routes, retries and measures requests in one way, whichever version the client and the replica speak.
#pragma once

#include <peerd/relay/channel.hpp>

#include <functional>

namespace peerd::relaying {

/// Its streams fail when it ends or is destroyed.
class http2_session {
public:
    using request_handler = std::function<void(std::unique_ptr<channel>)>;

    /// `owner` is woken when `advance` may make progress. The transport must outlive the session. @{
    static std::unique_ptr<http2_session> accept(activity& owner, channel& transport, request_handler on_request);
    static std::unique_ptr<http2_session> dial(activity& owner, channel& transport);
    /// @}
    virtual ~http2_session() = default;

    /// Reads and writes the transport. Returns true if anything has changed.
    virtual bool advance() = 0;
    /// Returns a stream of a dialled session, which is established once the other side has spoken HTTP/2; or null if it takes no more.
    virtual std::unique_ptr<channel> open(activity& owner) = 0;
    /// Takes no further streams, and ends after the present ones. It may be repeated.
    virtual void close() = 0;

    virtual std::size_t streams() const noexcept = 0;
    virtual bool has_ended() const noexcept = 0;
};

/// Returns true if a server's first bytes are a SETTINGS frame.
inline bool is_http2_greeting(std::string_view input) noexcept { return input.size() > 3 && input[0] == 0 && input[3] == 4; }

}  // namespace peerd::relaying
