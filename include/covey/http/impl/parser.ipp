#pragma once

#include <covey/http/detail/parser.hpp>
#include <covey/http/impl/text.hpp>

#include <boost/beast/http/basic_parser.hpp>
#include <boost/beast/http/status.hpp>

namespace covey::http::detail {

/// Adds the limits and the checks of RFC 9112 that Beast leaves to its user.
class beast_parser final : public parser, boost::beast::http::basic_parser<true> {
public:
    beast_parser(request& into, const server_limits& limits) : m_request(into), m_limits(limits) {
        header_limit(limits.max_header_bytes);
        body_limit(limits.max_body_bytes);
    }

    std::optional<framing> read_head(std::string_view& input) override {
        if (!find_end_of_head(input.substr(0, m_limits.max_header_bytes))) return std::nullopt;
        input.remove_prefix(feed(input.substr(0, m_scanned)));
        if (!is_header_done()) throw status_error(400, "malformed request headers");
        if (m_hosts > 1 || (m_hosts == 0 && m_framing.is_http_11)) throw status_error(400, "send exactly one Host header");
        m_framing.keep_alive = keep_alive();
        m_framing.is_chunked = chunked();
        m_framing.content_length = content_length().value_or(0);
        m_has_head = true;
        return m_framing;
    }

    bool read_body(std::string_view& input) override {
        // Beast asserts if it sees the shortest chunked body, which has five bytes, in several parts.
        if (chunked() && !m_has_chunk && input.size() < 5) return false;
        while (!is_done() && !input.empty()) {
            const std::size_t used = feed(input.substr(0, m_limits.max_header_bytes));
            if (used == 0 && input.size() >= m_limits.max_header_bytes) throw_too_long(431, "a chunk header or the trailer section");
            if (used == 0) break;
            input.remove_prefix(used);
        }
        return is_done();
    }

private:
    using text = boost::beast::string_view;
    using code = boost::beast::error_code;
    using known_field = boost::beast::http::field;

    static std::string_view view(text from) noexcept { return {from.data(), from.size()}; }

    [[noreturn]] void throw_too_long(int status, std::string_view what) const {
        throw status_error(status, concat({what, " exceeds ", m_limits.max_header_bytes, " bytes (max_header_bytes)"}));
    }

    /// Beast gets the head in one piece, so that the limit does not depend on how it arrives.
    bool find_end_of_head(std::string_view input) {
        if (!input.empty() && !is_alphanumeric(input[0]))
            throw status_error(400, "this is not an HTTP/1.1 request; check the URL's scheme");
        for (std::size_t end = input.find('\n', m_scanned); end != std::string_view::npos; end = input.find('\n', m_scanned)) {
            if (input[end - 1] != '\r') throw status_error(400, "lines must end with CR LF");
            if (input[m_scanned] == ' ' || input[m_scanned] == '\t') throw status_error(400, "a header must be on one line");
            if (std::exchange(m_scanned, end + 1) == end - 1) return true;
        }
        if (input.size() < m_limits.max_header_bytes) return false;
        if (m_scanned == 0) throw_too_long(414, "the request line");
        throw_too_long(431, "the header section");
    }

    std::size_t feed(std::string_view input) {
        code failure;
        const std::size_t used = put(boost::asio::const_buffer(input.data(), input.size()), failure);
        if (!failure || failure == boost::beast::http::error::need_more) return used;
        if (failure == boost::beast::http::error::body_limit)
            throw status_error(413, concat({"the body exceeds ", m_limits.max_body_bytes, " bytes (max_body_bytes)"}));
        throw status_error(400, concat({"malformed request: ", failure.message()}));
    }

    void read_target(std::string_view target) {
        if (target.find('%') != std::string_view::npos && (!util::percent_decoded(target) || target.find("%00") != target.npos))
            throw status_error(400, "invalid % escape in the URL");
        std::string_view path = take_until(target, '?');
        if (!path.starts_with('/')) {
            const std::string scheme = lower_case(take_until(path, ':'));
            if ((scheme != "http" && scheme != "https") || !path.starts_with("//")) throw status_error(400, "the path must start with /");
            const std::size_t slash = std::min(path.find('/', 2), path.size());
            m_request.headers.emplace_back("host", path.substr(2, slash - 2));  // takes precedence over the Host header
            path.remove_prefix(slash);
        }
        m_request.path = path.empty() ? "/" : path;
        while (!target.empty()) {
            std::string_view value = take_until(target, '&');
            const std::string_view name = take_until(value, '=');
            if (!name.empty())
                m_request.query_parameters.emplace_back(*util::percent_decoded(name, ' '), *util::percent_decoded(value, ' '));
        }
    }

    void on_request_impl(boost::beast::http::verb, text method, text target, int version, code&) override {
        m_request.method = view(method);
        m_request.headers.reserve(8);
        m_framing.is_http_11 = version == 11;
        m_framing.is_head = view(method) == "HEAD";
        read_target(view(target));
    }

    void on_field_impl(known_field which, text name, text value, code&) override {
        if (m_has_head) return;  // trailers must not pass for headers, which are already checked
        if (m_request.headers.size() >= m_limits.max_headers)
            throw status_error(431, concat({"more than ", m_limits.max_headers, " headers (max_headers)"}));
        if (which == known_field::host) ++m_hosts;
        if (which == known_field::transfer_encoding && !(m_framing.is_http_11 && equal_ignoring_case(view(value), "chunked")))
            throw status_error(400, "the only supported Transfer-Encoding is chunked, with HTTP/1.1");
        if (which == known_field::expect) {
            if (!equal_ignoring_case(view(value), "100-continue")) throw status_error(417, "the only supported Expect is 100-continue");
            m_framing.expects_continue = m_framing.is_http_11;
        }
        m_request.headers.emplace_back(lower_case(view(name)), view(value));
    }

    std::size_t on_body_impl(text data, code&) override {
        m_request.body.append(view(data));
        return data.size();
    }
    std::size_t on_chunk_body_impl(std::uint64_t, text data, code& failure) override { return on_body_impl(data, failure); }
    void on_chunk_header_impl(std::uint64_t, text, code&) override { m_has_chunk = true; }
    void on_response_impl(int, text, int, code&) override {}
    void on_header_impl(code&) override {}
    void on_body_init_impl(const boost::optional<std::uint64_t>&, code&) override {}
    void on_finish_impl(code&) override {}
    void on_trailer_field_impl(known_field, text, text, code&) {}  // overrides only in recent versions of Boost

    request& m_request;
    const server_limits& m_limits;
    framing m_framing;
    std::size_t m_scanned = 0;  // the length of the head's complete lines
    unsigned m_hosts = 0;
    bool m_has_head = false;
    bool m_has_chunk = false;
};

COVEY_INLINE std::unique_ptr<parser> parser::create(request& into, const server_limits& limits) {
    return std::make_unique<beast_parser>(into, limits);
}

COVEY_INLINE std::string_view reason_phrase(int status) {
    const auto known = boost::beast::http::int_to_status(static_cast<unsigned>(status));
    if (known == boost::beast::http::status::unknown) return {};
    const auto phrase = boost::beast::http::obsolete_reason(known);
    return {phrase.data(), phrase.size()};
}

}  // namespace covey::http::detail
