// Requests, responses and server-sent events.
#pragma once

#include <covey/core/endpoint.hpp>
#include <covey/core/error.hpp>
#include <covey/task/stream.hpp>

#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::http {

namespace detail {
class connection;
class protocol;
}  // namespace detail

/// Names with their values, in the order of arrival. A name may repeat.
using fields = std::vector<std::pair<std::string, std::string>>;

/// A complete request. A route's function may take a `const request&`, which is valid until its response has ended.
struct request {
    std::string method;       ///< Such as "GET".
    std::string path;         ///< Without the query, and still percent-encoded.
    fields path_parameters;   ///< The decoded values of the route's placeholders.
    fields query_parameters;  ///< Decoded.
    fields headers;           ///< The names are in lower case.
    std::string body;         ///< Without chunk framing, and decompressed.
    endpoint client;          ///< The other end of the connection.

    /// Returns the first header with this name, ignoring case.
    std::optional<std::string_view> header(std::string_view name) const noexcept;
    /// Returns the path parameter with this name, or else the first such query parameter.
    std::optional<std::string_view> parameter(std::string_view name) const noexcept;
};

/// As a parameter or result, a body that is not converted from or to JSON. Serializable.
struct bytes {
    std::string data{};          ///< The body.
    std::string content_type{};  ///< Empty means application/octet-stream.
};

/// As the item of a stream, an event that is not converted to JSON. Serializable.
struct server_event {
    std::string data{};  ///< UTF-8 text. Other bytes and carriage returns fail the stream.
    std::string name{};  ///< The optional event type. A control character fails the stream.
    std::string id{};    ///< The optional event id. A control character fails the stream.
};

/// As the result of a route's function, sets the status and headers too. Movable.
class response {
public:
    /// Throws errc::bad_argument for a status outside 200 to 599, and as `add_header`.
    explicit response(int status = 204, std::string body = {}, std::string_view content_type = "text/plain; charset=utf-8");
    /// Sends server-sent events. The stream must own what it uses, except for the request.
    explicit response(stream<server_event> events);

    /// Throws errc::bad_argument for an invalid name, a control character in the value, and the headers that the server writes:
    /// Connection, Content-Length, Content-Type, Date and Transfer-Encoding.
    void add_header(std::string_view name, std::string_view value);

private:
    friend class detail::connection;
    friend class detail::protocol;

    void append_header(std::string_view name, std::string_view value);

    int m_status;
    std::string m_header_lines;
    std::string m_body;
    std::optional<stream<server_event>> m_events;
};

/// A handler on any peer throws this to answer with a status and the body `{"error": message}`.
class status_error : public basic_error<> {
public:
    /// A status outside 400 to 599 becomes 500.
    explicit status_error(int status = 500, const std::string& message = {}) : basic_error(message), m_status(status) {}

    /// Returns the HTTP status.
    int status() const noexcept { return m_status >= 400 && m_status <= 599 ? m_status : 500; }
    /// Sends the status between peers.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_status);
    }

private:
    int m_status;
};

}  // namespace covey::http
