// The settings and limits of an HTTP server.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <type_traits>

namespace covey::http {

/// What clients may use, with the status that answers an excess. Every limit must be positive.
struct server_limits {
    std::uint32_t max_header_bytes = 16 * 1024;               ///< The request line (414) and the headers (431) together.
    std::uint32_t max_headers = 100;                          ///< Headers per request (431).
    std::size_t max_body_bytes = std::size_t{16} << 20;       ///< One request's body, also after decompression (413).
    std::size_t max_total_body_bytes = std::size_t{1} << 30;  ///< All requests and unsent responses in memory (503).
    std::uint32_t max_json_depth = 64;                        ///< Nested arrays and objects (400). At most 256.
    std::uint32_t max_connections = 16'384;                   ///< Open connections (429).
    std::uint32_t max_in_flight = 16'384;                     ///< Requests that are being handled, streams included (503).
    duration read_timeout = std::chrono::seconds(10);         ///< For the TLS handshake, all headers, and a gap in the body (408).
    std::uint32_t min_bytes_per_second = 1024;                ///< A body may lag by `read_timeout` (408) or `write_timeout`.
    duration write_timeout = std::chrono::seconds(60);        ///< A client that reads nothing for this long is disconnected.
    duration idle_timeout = std::chrono::seconds(75);         ///< A connection without a request is closed after this.
    duration request_timeout = std::chrono::minutes(5);       ///< For a handler whose route has no timeout, except streams (504).
    duration drain_timeout = std::chrono::seconds(20);        ///< A stopping server cancels its handlers after this (503).
};

/// The options of `start` and `listen`.
struct server_options {
    /// The IP address and port. Port 0 picks a free one. Outside loopback, `token` with TLS or `allow_unauthenticated` is required.
    option_text bind = "127.0.0.1:8000";
    /// Clients must send `Authorization: Bearer TOKEN`. At least 16 characters; the default is the variable COVEY_HTTP_TOKEN.
    option_text token{};
    /// Allows any address and any Host header without a token.
    bool allow_unauthenticated = false;
    /// Comma-separated names to accept in the Host header, besides localhost and IP addresses.
    option_text allowed_hosts{};
    /// PEM files with the certificate chain and its unencrypted key. They turn on TLS 1.2 and 1.3. @{
    option_text certificate_file{};
    option_text private_key_file{};
    /// @}
    /// A listening TCP socket to use instead of `bind`. The server duplicates it and makes it non-blocking; the caller still owns it.
    int listening_socket = -1;
    /// Lets this user's other servers bind the same port (SO_REUSEPORT). The kernel spreads connections over them.
    bool reuse_port = false;
    server_limits limits{};  ///< What clients may use.
    /// Says that a proxy or the network encrypts the traffic, so that a token may be used outside loopback without `certificate_file`.
    /// The variable COVEY_HTTP_TLS_PROXY=1 does the same.
    bool behind_tls_proxy = false;
};

namespace detail {

/// An owning, serializable copy of server_options.
struct settings {
    settings() = default;
    /// Throws errc::bad_argument.
    explicit settings(const server_options& options);

    template <class Archive>
    void serialize(Archive& archive) {
        archive(bind, token, allowed_hosts, certificate_file, private_key_file, allow_unauthenticated, behind_tls_proxy, reuse_port,
                limits);
    }

    std::string bind, token, allowed_hosts, certificate_file, private_key_file;
    bool allow_unauthenticated = false;
    bool behind_tls_proxy = false;
    bool reuse_port = false;
    int listening_socket = -1;
    server_limits limits;
};

}  // namespace detail

}  // namespace covey::http
