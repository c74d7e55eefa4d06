// Follows both directions of an HTTP/1.1 connection to tell when no request is in progress. It changes and rejects nothing.
#pragma once

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <deque>
#include <string>
#include <string_view>

namespace peerd {

/// After anything that it does not understand, and after a message that ends the connection, it is never quiet again.
class http_tracker {
public:
    void from_client(std::string_view bytes) { feed(m_requests, bytes); }
    void from_server(std::string_view bytes) { feed(m_responses, bytes); }
    /// Returns true if every request has been answered, so that another server can take over the connection.
    bool is_quiet() const noexcept { return !m_is_lost && m_unanswered.empty() && m_requests.is_at_start() && m_responses.is_at_start(); }

private:
    static constexpr std::size_t max_line_bytes = std::size_t{16} << 10;
    static constexpr std::size_t max_unanswered = 256;

    enum class part : std::uint8_t { start_line, headers, body, chunk_size, chunk, chunk_end, trailers };
    struct direction {
        part expected = part::start_line;
        std::string line;        // in lower case
        std::uint64_t left = 0;  // of the body or chunk
        bool has_length = false;
        bool is_chunked = false;
        bool has_no_body = false;

        bool is_at_start() const noexcept { return expected == part::start_line && line.empty(); }
    };

    void feed(direction& side, std::string_view bytes) {
        while (!bytes.empty() && !m_is_lost) {
            if (side.expected == part::body || side.expected == part::chunk) {
                const std::uint64_t skipped = std::min<std::uint64_t>(side.left, bytes.size());
                bytes.remove_prefix(skipped);
                side.left -= skipped;
                if (side.left == 0) side.expected = side.expected == part::body ? part::start_line : part::chunk_end;
                continue;
            }
            const char c = bytes.front();
            bytes.remove_prefix(1);
            if (c == '\n') {
                const std::string line = std::move(side.line);
                side.line.clear();
                on_line(side, std::string_view(line).substr(0, line.find_last_not_of("\r \t") + 1));
            } else {
                side.line += c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
                require(side.line.size() <= max_line_bytes);
            }
        }
    }

    void on_line(direction& side, std::string_view line) {
        if (side.expected == part::start_line) {
            if (!line.empty()) on_start_line(side, line);
        } else if (side.expected == part::headers) {
            line.empty() ? on_end_of_head(side) : on_header(side, line);
        } else if (side.expected == part::chunk_size) {
            side.left = number(line.substr(0, line.find(';')), 16);
            side.expected = side.left != 0 ? part::chunk : part::trailers;
        } else if (side.expected == part::chunk_end) {
            require(line.empty());
            side.expected = part::chunk_size;
        } else if (line.empty()) {
            side.expected = part::start_line;
        }
    }

    void on_start_line(direction& side, std::string_view line) {
        side = {};
        side.expected = part::headers;
        if (&side == &m_requests) {
            require(line.ends_with(" http/1.1") && !line.starts_with("connect ") && m_unanswered.size() < max_unanswered);
            m_unanswered.push_back(line.starts_with("head "));
        } else if (require(line.starts_with("http/1.1 ") && !m_unanswered.empty())) {
            const std::uint64_t status = number(line.substr(9, 3), 10);
            require(status != 101);
            side.has_no_body = status < 200 || status == 204 || status == 304 || m_unanswered.front();
            if (status >= 200) m_unanswered.pop_front();
        }
    }

    void on_header(direction& side, std::string_view line) {
        const std::string_view name = line.substr(0, line.find(':'));
        const std::string_view value = line.substr(std::min(line.find_first_not_of(": \t", name.size()), line.size()));
        if (name == "content-length") {
            side.has_length = true;
            side.left = number(value, 10);
        } else if (name == "transfer-encoding") {
            side.is_chunked = require(value == "chunked");
        } else if (name == "connection") {
            require(value.find("close") == std::string_view::npos);
        }
    }

    void on_end_of_head(direction& side) {
        require(side.has_no_body || side.is_chunked || side.has_length || &side == &m_requests);
        side.expected = part::start_line;
        if (!side.has_no_body && side.left != 0) side.expected = part::body;
        if (!side.has_no_body && side.is_chunked) side.expected = part::chunk_size;
    }

    std::uint64_t number(std::string_view text, int base) {
        std::uint64_t value = 0;
        const std::from_chars_result result = std::from_chars(text.data(), text.data() + text.size(), value, base);
        require(result.ec == std::errc() && result.ptr == text.data() + text.size());
        return value;
    }

    bool require(bool holds) noexcept {
        m_is_lost = m_is_lost || !holds;
        return holds;
    }

    direction m_requests;
    direction m_responses;
    std::deque<bool> m_unanswered;  // true for HEAD
    bool m_is_lost = false;
};

}  // namespace peerd
