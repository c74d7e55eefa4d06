#include <peerd/relay/body_preview.hpp>

#include <peerd/relay/http_head.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>
#include <atomic>

namespace peerd::relaying {

namespace {

std::atomic<std::size_t> previewed_bytes{0};

/// Resolves the escapes that a printable ASCII character can have.
std::string without_escapes(std::string_view text) {
    std::string plain;
    while (!text.empty()) {
        const auto code = text.starts_with("\\u00") && text.size() >= 6 ? covey::util::from_hex(text.substr(4, 2)) : std::nullopt;
        const bool is_quoted = text.starts_with("\\/") || text.starts_with("\\\"") || text.starts_with("\\\\");
        plain += code ? static_cast<char>(*code) : text[is_quoted ? 1 : 0];
        text.remove_prefix(code ? 6 : is_quoted ? 2 : 1);
    }
    return plain;
}

}  // namespace

body_preview::body_preview(channel& client, std::string_view head, std::size_t offset, std::size_t min_bytes)
    : m_client(client), m_reader(message_reader::for_request()), m_offset(offset), m_min_offset(offset + min_bytes) {
    m_reader->read_head(head);
    m_reader->on_content = [this](std::string_view content) { m_finder.read(content); };
    if (equal_ignoring_case(header_value(head, "expect", ","), "100-continue") && client.input().size() == offset)
        client.send("HTTP/1.1 100 Continue\r\n\r\n");
}

body_preview::~body_preview() { previewed_bytes -= m_accounted; }

bool body_preview::advance() {
    if (m_state != state::reading) return false;
    const std::size_t size = m_client.input().size();
    const std::size_t taken = m_reader->read_body(m_client.input().substr(m_offset));
    m_offset += taken;
    if (size > channel::window) previewed_bytes += size - std::exchange(m_accounted, size);
    m_client.set_window(size + channel::window);
    if (m_reader->is_complete() || m_reader->fault() != nullptr || m_client.has_ended() ||
        (m_finder.is_done() && m_offset >= m_min_offset)) {
        stop();
    } else if (size >= max_bytes || (m_accounted != 0 && previewed_bytes > max_total_bytes)) {
        stop(size >= max_bytes ? state::too_large : state::overloaded);
    }
    return taken != 0 || m_state != state::reading;
}

void body_preview::stop(state why) noexcept {
    m_state = why;
    m_client.set_window(channel::window);
}

void model_finder::read(std::string_view bytes) {
    for (; !bytes.empty() && m_state != state::done; bytes.remove_prefix(1)) {
        const char next = bytes.front();
        if (m_state == state::start) {
            if (std::string_view(" \t\r\n\xEF\xBB\xBF").find(next) != std::string_view::npos) continue;
            m_state = next == '{' ? state::json : next == '-' ? state::form : state::done;
        }
        if (m_state == state::form) return read_form(bytes);
        if (m_state == state::json) {
            read_json(next);
        } else if (m_state == state::string && next == '"') {
            end_string();
        } else if (m_state != state::done) {
            m_state = m_state == state::string && next == '\\' ? state::escape : state::string;
            if (m_text.size() < max_name_bytes) m_text += next;
        }
    }
}

void model_finder::read_json(char next) {
    if (next == '"') {
        m_state = state::string;
        m_text.clear();
    } else if (next == ':') {
        m_is_at_model = m_depth == 1 && without_escapes(m_text) == "model";
    } else if (next > ' ') {
        m_is_at_model = false;
        if (next == '{' || next == '[') ++m_depth;
        if ((next == '}' || next == ']') && --m_depth == 0) m_state = state::done;
    }
}

void model_finder::end_string() {
    m_state = m_is_at_model ? state::done : state::json;
    if (m_is_at_model) m_model = without_escapes(m_text);
}

void model_finder::read_form(std::string_view bytes) {
    m_text += bytes;
    if (!m_is_at_model) {
        constexpr std::string_view quoted = "; name=\"model\"\r\n", plain = "; name=model\r\n";
        const std::size_t at = std::min(m_text.find(quoted), m_text.find(plain));
        m_is_at_model = at != m_text.npos;
        m_text.erase(0, m_is_at_model ? at : m_text.size() - std::min(m_text.size(), quoted.size()));
        if (!m_is_at_model) return;
    }
    const std::string_view part = std::string_view(m_text).substr(0, max_name_bytes);
    const std::size_t blank = part.find("\r\n\r\n"), end = blank != part.npos ? part.find("\r\n", blank + 4) : part.npos;
    if (end != part.npos) m_model = part.substr(blank + 4, end - blank - 4);
    if (end != part.npos || part.size() == max_name_bytes) m_state = state::done;
}

}  // namespace peerd::relaying
