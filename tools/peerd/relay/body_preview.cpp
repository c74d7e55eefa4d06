#include <peerd/relay/body_preview.hpp>

#include <peerd/relay/http_head.hpp>

#include <atomic>

namespace peerd::relaying {

namespace {

std::atomic<std::size_t> previewed_bytes{0};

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

}  // namespace peerd::relaying
