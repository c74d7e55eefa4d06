#include <peerd/relay/http2_stream.hpp>

#include <peerd/relay/own_responses.hpp>

#include <algorithm>
#include <cstring>
#include <vector>

namespace peerd::relaying {

namespace {

/// nghttp2 copies both, and puts the name in lower case.
nghttp2_nv http2_field(std::string_view name, std::string_view value) noexcept {
    const auto bytes = [](std::string_view text) { return reinterpret_cast<std::uint8_t*>(const_cast<char*>(text.data())); };
    return {bytes(name), bytes(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE};
}

/// gRPC's values keep the spaces at their ends, and its messages have no length.
void add_http2_fields(std::vector<nghttp2_nv>& fields, field_cursor field, bool is_grpc) {
    while (field.next()) {
        if (field.is_any_of({"connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade", "host"})) continue;
        if (is_grpc && field.is_any_of({"content-length"})) continue;
        fields.push_back(http2_field(field.name, is_grpc ? field.exact_value() : field.value));
    }
}

}  // namespace

http2_stream::http2_stream(activity& owner, http2_link& link, std::int32_t id)
    : channel(owner), m_link(&link), m_id(id), m_is_dialled(link.is_dialled) {
    std::list<http2_stream*> entry{this};
    if (id != 0) link.by_id[id] = this;
    m_entry = entry.begin();
    link.open_streams.splice(link.open_streams.end(), entry);
}

http2_stream::~http2_stream() {
    if (m_link == nullptr) return;
    const nghttp2_error_code cause = m_is_dialled ? NGHTTP2_CANCEL : m_has_sent_end ? NGHTTP2_NO_ERROR : NGHTTP2_INTERNAL_ERROR;
    if (m_id != 0) nghttp2_submit_rst_stream(m_link->engine, NGHTTP2_FLAG_NONE, m_id, cause);
    m_link->owner.wake();
    m_link->by_id.erase(m_id);
    m_link->open_streams.erase(m_entry);
}

void http2_stream::note_change() noexcept {
    m_has_changed = true;
    owner().wake();
}

void http2_stream::on_close(refusal why) noexcept {
    m_link->by_id.erase(m_id);
    std::exchange(m_link, nullptr)->open_streams.erase(m_entry);
    if (!m_has_head) m_refusal = why;
    m_has_received_end&& m_has_sent_end ? end_input() : fail();
    note_change();
}

bool http2_stream::transfer() {
    if (m_unacknowledged != 0 && m_link != nullptr && !m_has_received_end && takes_input()) {
        nghttp2_session_consume_stream(m_link->engine, m_id, std::exchange(m_unacknowledged, 0));
        m_link->owner.wake();
    }
    return std::exchange(m_has_changed, false);
}

// ---- Receiving. nghttp2 has checked that the fields are valid, and that the data has the announced length.

void http2_stream::on_field(std::string_view name, std::string_view value) {
    received_fields& all = m_fields;
    if (all.others.size() + all.cookies.size() > message_reader::max_head_bytes) return;  // the reader refuses what there is
    if (name == ":method") {
        all.method = value;
    } else if (name == ":path") {
        all.path = value;
    } else if (name == ":authority" || name == "host") {
        if (all.authority.empty()) all.authority = value;
    } else if (name == ":status") {
        all.status = value;
    } else if (name == "content-length") {
        all.length = value;
    } else if (name == "cookie") {
        all.cookies.append(all.cookies.empty() ? "" : "; ").append(value);
    } else if (!name.starts_with(':')) {
        const bool is_grpc = name == "content-type" && is_grpc_type(value);
        m_is_grpc |= is_grpc && !m_is_dialled;
        all.may_have_trailers |= is_grpc || name == "trailer";
        append_field(all.others, name, value);
    }
}

std::string http2_stream::take_head(bool ends_stream) {
    received_fields all = std::exchange(m_fields, {});
    std::string head;
    head.reserve(all.others.size() + 160);
    bool has_body = true;
    if (m_is_dialled) {
        head.append("HTTP/1.1 ").append(all.status).append(" \r\n");
        m_has_head = !all.status.starts_with('1');
        has_body = m_has_head && !m_is_head && all.status != "204" && all.status != "304";
    } else {
        head.append(all.method).append(" ").append(all.path).append(" HTTP/1.1\r\n");
        append_field(head, "host", all.authority);
        m_has_head = true;
        m_is_head = all.method == "HEAD";
        has_body = !ends_stream || all.method.starts_with('P');
    }
    head += all.others;
    if (!all.cookies.empty()) append_field(head, "cookie", all.cookies);
    m_is_chunked = has_body && !ends_stream && (all.length.empty() || all.may_have_trailers);
    if (m_is_chunked) {
        append_field(head, "transfer-encoding", "chunked");
    } else if (has_body || !all.length.empty()) {
        append_field(head, "content-length", all.length.empty() ? "0" : all.length.c_str());
    }
    head += crlf;
    return head;
}

void http2_stream::on_fields_end(bool ends_stream) {
    if (!m_has_head) add_input(take_head(ends_stream));
    if (ends_stream) return on_data_end();
    if (input().size() > 4 * message_reader::max_head_bytes && !m_has_head) fail();  // interim responses have no flow control
    note_change();
}

void http2_stream::on_data(std::string_view bytes) {
    m_unacknowledged += bytes.size();
    if (bytes.empty()) return;
    if (m_is_chunked) {
        std::string size;
        covey::http::detail::append_number(size, bytes.size(), 16);
        add_input(size.append(crlf));
    }
    add_input(bytes);
    if (m_is_chunked) add_input(crlf);
    note_change();
}

void http2_stream::on_data_end() {
    if (m_is_chunked) add_input(concat({"0\r\n", m_fields.others, crlf}));
    m_has_received_end = true;
    if (m_is_dialled) end_input();
    note_change();
}

// ---- Sending

void http2_stream::send(std::string_view bytes) {
    if (m_link == nullptr || m_is_complete || m_is_truncated || bytes.empty()) return;
    if (!m_unread.empty()) bytes = m_unread.append(bytes);
    m_unread = std::string(bytes.substr(read_message(bytes)));
    if (m_reader == nullptr || m_reader->fault() == nullptr) return;
    if (m_is_dialled || m_has_submitted) return end_output();
    m_reader.reset();
    m_unread.clear();
    read_message(error_response(502, "the app's response is malformed", {.is_head = m_is_head, .is_grpc = m_is_grpc}));
}

/// Returns how many bytes it has taken.
std::size_t http2_stream::read_message(std::string_view bytes) {
    std::size_t taken = 0;
    std::string_view head;
    while (m_reader == nullptr || m_reader->head() == nullptr) {
        if (m_reader == nullptr) {
            m_reader = m_is_dialled ? message_reader::for_request() : message_reader::for_response(m_is_head);
            m_reader->on_content = [this](std::string_view content) { m_content.append(content.data(), content.size()); };
            m_reader->on_trailer = [this](std::string_view name, std::string_view value) { append_field(m_trailers, name, value); };
        }
        head = bytes.substr(taken, m_reader->read_head(bytes.substr(taken)));
        if (head.empty()) return taken;
        taken += head.size();
        if (m_reader->head()->status / 100 != 1) break;
        submit_head(head, false);
        m_reader.reset();
    }
    taken += m_reader->read_body(bytes.substr(taken));
    m_is_complete = m_reader->is_complete();
    head.empty() ? resume() : submit_head(head, true);
    return taken;
}

void http2_stream::submit_head(std::string_view head, bool is_final) {
    const field_cursor lines(head);
    const std::string authority = m_is_dialled ? header_value(head, "host", ",") : std::string();
    std::vector<nghttp2_nv> fields;
    fields.reserve(16);
    if (m_is_dialled) {
        m_is_head = m_reader->head()->is_head;
        fields.insert(fields.end(), {http2_field(":method", head.substr(0, head.find(' '))), http2_field(":scheme", "http"),
                                     http2_field(":authority", authority.empty() ? "localhost" : authority.c_str()),
                                     http2_field(":path", target_of(head))});
    } else {
        fields.push_back(http2_field(":status", target_of(head).substr(0, 3)));
    }
    add_http2_fields(fields, lines, m_reader->head()->is_grpc);

    nghttp2_data_provider content{};
    content.read_callback = [](nghttp2_session*, std::int32_t id, std::uint8_t* buffer, std::size_t size, std::uint32_t* flags,
                               nghttp2_data_source*, void* link) noexcept -> ssize_t {
        try {
            http2_stream* const stream = static_cast<http2_link*>(link)->find(id);
            return stream != nullptr ? stream->fill({buffer, size}, *flags) : ssize_t{NGHTTP2_ERR_DEFERRED};
        } catch (const std::exception&) {
            return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
        }
    };
    const nghttp2_data_provider* const body = m_is_complete && m_content.empty() && m_trailers.empty() ? nullptr : &content;
    nghttp2_session* const engine = m_link->engine;
    const std::int32_t result = m_is_dialled ? nghttp2_submit_request(engine, nullptr, fields.data(), fields.size(), body, nullptr)
                                : is_final   ? nghttp2_submit_response(engine, m_id, fields.data(), fields.size(), body)
                                             : nghttp2_submit_headers(engine, 0, m_id, nullptr, fields.data(), fields.size(), nullptr);
    m_has_submitted = is_final;
    m_link->owner.wake();
    if (result < 0) return fail();
    if (m_is_dialled) m_link->by_id[m_id = result] = this;
}

void http2_stream::resume() noexcept {
    nghttp2_session_resume_data(m_link->engine, m_id);
    m_link->owner.wake();
}

void http2_stream::end_output() {
    if (m_link == nullptr || m_is_complete || m_is_truncated) return;
    if (!m_has_submitted) return fail();
    m_is_complete = m_reader->head()->ends_with_connection;
    // A gRPC client takes a reset for an internal error, and would not try again.
    if (!m_is_complete && m_is_grpc) {
        m_trailers = grpc_status_fields(502, "the app did not finish its response; see peerd app logs");
        m_is_complete = true;
    }
    m_is_truncated = !m_is_complete;
    resume();
}

ssize_t http2_stream::fill(std::span<std::uint8_t> buffer, std::uint32_t& flags) {
    const std::size_t count = std::min(buffer.size(), m_content.size());
    if (count == 0 && !m_is_complete) return m_is_truncated ? NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE : NGHTTP2_ERR_DEFERRED;
    if (count != 0) std::memcpy(buffer.data(), m_content.data(), count);
    m_content.consume(count);
    m_content.shrink(0);
    if (m_content.empty() && m_is_complete) {
        flags |= NGHTTP2_DATA_FLAG_EOF;
        std::vector<nghttp2_nv> fields;
        m_trailers.insert(0, crlf);  // in place of a head's first line
        add_http2_fields(fields, field_cursor(m_trailers), m_reader->head()->is_grpc);
        if (!fields.empty() && nghttp2_submit_trailer(m_link->engine, m_id, fields.data(), fields.size()) == 0)
            flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    } else {
        note_change();
    }
    return static_cast<ssize_t>(count);
}

void http2_stream::on_sent_end() noexcept {
    m_has_sent_end = true;
    note_change();
}

std::size_t http2_stream::backlog() const noexcept {
    if (m_link == nullptr || has_failed()) return 0;
    return m_content.size() + ((m_is_complete || m_is_truncated) && !m_has_sent_end ? 1 : 0);
}

}  // namespace peerd::relaying
