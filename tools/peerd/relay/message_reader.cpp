#include <peerd/relay/message_reader.hpp>

#include <peerd/relay/http_head.hpp>

#include <boost/beast/http/basic_parser.hpp>

#include <limits>
#include <optional>
#include <utility>

namespace peerd::relaying {

namespace {

namespace beast = boost::beast;

/// Adds the checks of RFC 9112 that Beast leaves to its user. Beast gets only whole lines, so splits cannot change the result.
template <bool IsRequest>
class beast_reader final : public message_reader, beast::http::basic_parser<IsRequest> {
public:
    explicit beast_reader(bool skips_body) {
        this->header_limit(max_head_bytes);
        this->body_limit(std::numeric_limits<std::uint64_t>::max());
        this->skip(skips_body);
    }

    std::size_t read_head(std::string_view input) override {
        for (std::string_view line; line != crlf; m_scanned += line.size()) {
            line = next_line(input.substr(m_scanned), m_scanned);
            if (line.empty()) return 0;
        }
        feed(input.substr(0, m_scanned));
        if (!this->is_header_done()) refuse({400, "malformed headers"});
        if (m_fault) return 0;
        if (m_codings != 0 && m_lengths != 0) refuse({400, "both Content-Length and Transfer-Encoding", true});
        if (IsRequest && m_lengths > 1) refuse({400, "more than one Content-Length", true});
        if (IsRequest && m_hosts > 1) refuse({400, "more than one Host"});
        if (m_fault) return 0;
        m_head.keep_alive = this->keep_alive();
        m_head.has_body = !this->is_done();
        m_head.has_length = m_lengths != 0;
        m_head.ends_with_connection = this->need_eof();
        m_has_head = true;
        return std::exchange(m_scanned, 0);
    }

    std::size_t read_body(std::string_view input) override {
        std::size_t taken = 0;
        while (taken < input.size() && !this->is_done() && !m_fault) {
            const std::size_t count =
                this->chunked() && m_chunk_left == 0 ? read_chunk_line(input.substr(taken)) : feed(input.substr(taken));
            if (count == 0 || m_fault) break;
            taken += count;
        }
        return taken;
    }

    const message_head* head() const noexcept override { return m_has_head ? &m_head : nullptr; }
    const message_fault* fault() const noexcept override { return m_fault ? &*m_fault : nullptr; }
    bool is_complete() const noexcept override { return this->is_done() && !m_fault; }

private:
    using text = beast::string_view;
    using code = beast::error_code;
    using field = beast::http::field;
    using verb = beast::http::verb;

    void refuse(message_fault why) {
        if (!m_fault) m_fault = std::move(why);
    }

    /// Returns the first line with its end, or nothing. `used` bytes of the limit are already spent.
    std::string_view next_line(std::string_view input, std::size_t used) {
        const std::size_t end = input.substr(0, max_head_bytes - used).find('\n');
        if (end == std::string_view::npos) {
            if (used + input.size() >= max_head_bytes) refuse({431, "the headers exceed 64 KiB"});
            return {};
        }
        if (end == 0 || input[end - 1] != '\r') refuse({400, "lines must end with CR LF"});
        if (input[0] == ' ' || input[0] == '\t') refuse({400, "a line must not start with white space"});
        return m_fault ? std::string_view() : input.substr(0, end + 1);
    }

    /// Beast takes the line end after a chunk only with the next chunk's header, but the reader of a stream may be waiting for it.
    std::size_t read_chunk_line(std::string_view input) {
        const std::string_view line = next_line(input, m_scanned);
        if (line.empty()) return 0;
        m_scanned += line.size();
        m_chunk_lines += line;
        if (std::exchange(m_is_after_chunk, false)) {
            if (line != crlf) refuse({400, "a chunk is longer than its size", true});
        } else {
            if (m_has_last_chunk && on_trailer) m_trailers += line;
            m_chunk_lines.erase(0, feed(m_chunk_lines));
            m_has_last_chunk = m_chunk_left == 0;
            if (line == crlf && !this->is_done()) refuse({400, "a chunk has no size", true});
            if (is_complete() && on_trailer) report_trailers();
        }
        return line.size();
    }

    /// Beast has checked them, but would trim their values.
    void report_trailers() {
        m_trailers.insert(0, crlf);  // in place of a head's first line
        for (field_cursor each(m_trailers); each.next();) on_trailer(each.name, each.exact_value());
    }

    std::size_t feed(std::string_view input) {
        using beast::http::error;
        code failure;
        const std::size_t taken = this->put(boost::asio::const_buffer(input.data(), input.size()), failure);
        if (failure && failure != error::need_more) {
            refuse({400, failure.message(),
                    failure == error::bad_content_length || failure == error::multiple_content_length ||
                        failure == error::bad_transfer_encoding});
        }
        return taken;
    }

    void on_request_impl(verb method, text, text, int version, code&) override {
        m_head.is_http_11 = version == 11;
        m_head.is_head = method == verb::head;
        m_head.is_connect = method == verb::connect;
        m_head.expects_body = method == verb::post || method == verb::put || method == verb::patch;
        for (const verb each : {verb::get, verb::head, verb::put, verb::delete_, verb::options, verb::trace})
            m_head.is_idempotent |= method == each;
    }

    void on_response_impl(int status, text, int version, code&) override {
        m_head.status = status;
        m_head.is_http_11 = version == 11;
    }

    void on_field_impl(field which, text name, text content, code&) override {
        const std::string_view value(content.data(), content.size());
        if (m_has_head) return;
        for (const field each : {field::connection, field::keep_alive, field::proxy_connection, field::te, field::upgrade})
            m_head.has_hop_fields |= which == each;
        m_head.is_grpc |= which == field::content_type && is_grpc_type(value);
        if (which == field::content_length) m_lengths += value.find(',') == std::string_view::npos ? 1U : 2U;
        if (which == field::transfer_encoding) ++m_codings;
        if (!IsRequest) return;
        if (which == field::transfer_encoding && !(m_head.is_http_11 && equal_ignoring_case(value, "chunked")))
            refuse({400, "the only supported Transfer-Encoding is chunked, with HTTP/1.1", true});
        if (which == field::host) ++m_hosts;
        m_head.has_upgrade |= which == field::upgrade;
        m_head.has_forwarding_fields |= IsRequest && forwarding_of({name.data(), name.size()}) != forwarding::none;
    }

    void on_chunk_header_impl(std::uint64_t size, text, code&) override {
        m_chunk_left = size;
        m_is_after_chunk = size != 0;
        m_scanned = 0;
    }

    std::size_t on_chunk_body_impl(std::uint64_t, text data, code& failure) override {
        m_chunk_left -= data.size();
        return on_body_impl(data, failure);
    }

    std::size_t on_body_impl(text data, code&) override {
        if (on_content) on_content({data.data(), data.size()});
        return data.size();
    }

    void on_header_impl(code&) override {}
    void on_body_init_impl(const boost::optional<std::uint64_t>&, code&) override {}
    void on_finish_impl(code&) override {}
    /// Overrides only in recent versions of Boost.
    [[maybe_unused]] void on_trailer_field_impl(field, text, text, code&) {}

    message_head m_head;
    std::optional<message_fault> m_fault;
    std::size_t m_scanned = 0;  // bytes in complete lines, of the head or since the last chunk
    std::string m_chunk_lines;  // that Beast has not taken yet
    std::string m_trailers;
    std::uint64_t m_chunk_left = 0;
    unsigned m_lengths = 0;
    unsigned m_codings = 0;
    unsigned m_hosts = 0;
    bool m_has_head = false;
    bool m_is_after_chunk = false;
    bool m_has_last_chunk = false;
};

}  // namespace

std::unique_ptr<message_reader> message_reader::for_request() { return std::make_unique<beast_reader<true>>(false); }
std::unique_ptr<message_reader> message_reader::for_response(bool answers_head) {
    return std::make_unique<beast_reader<false>>(answers_head);
}

}  // namespace peerd::relaying
