#include <peerd/relay/http2_session.hpp>

#include <peerd/relay/message_reader.hpp>
#include <peerd/relay/own_responses.hpp>

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <unordered_map>
#include <vector>

namespace peerd::relaying {

namespace {

constexpr std::uint32_t max_streams = 1024;
/// Each stream is bounded by its own window, so that one which is not read holds up no other.
constexpr std::uint32_t stream_window = 256 << 10;
constexpr std::int32_t connection_window = 1 << 30;

std::string_view text_of(const std::uint8_t* bytes, std::size_t size) noexcept { return {reinterpret_cast<const char*>(bytes), size}; }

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

class http2_stream;

/// What the streams of a session share.
struct http2_link {
    activity& owner;
    channel& transport;
    bool is_dialled;
    bool has_settings = false;  ///< of the other side
    nghttp2_session* engine = nullptr;
    std::list<http2_stream*> open_streams{};
    std::unordered_map<std::int32_t, http2_stream*> by_id{};  ///< a dialled stream gets its id with its request

    http2_stream* find(std::int32_t id) const {
        const auto found = by_id.find(id);
        return found != by_id.end() ? found->second : nullptr;
    }
};

/// One stream of a session. It translates frames to the text of HTTP/1.1, and that text to frames.
///
/// Destroying it resets the stream unless that has closed. The input ends only with the response, because HTTP/1.1 would take the
/// end of a request for a half-close.
class http2_stream final : public channel {
public:
    /// `id`: 0 for a dialled one.
    http2_stream(activity& owner, http2_link& link, std::int32_t id);
    ~http2_stream() override;

    bool transfer() override;
    bool is_established() override { return m_link != nullptr && m_link->has_settings; }
    const replica_facts* facts() const noexcept override { return m_link != nullptr ? m_link->transport.facts() : nullptr; }
    refusal why_refused() const noexcept override { return m_refusal; }
    void acknowledge() noexcept override {}
    void send(std::string_view bytes) override;
    /// The end of the message counts as a byte until it is sent.
    std::size_t backlog() const noexcept override;
    void end_output() override;

    /// For the session. @{
    void on_field(std::string_view name, std::string_view value);
    void on_fields_end(bool ends_stream);
    void on_data(std::string_view bytes);
    void on_data_end();
    void on_sent_end() noexcept;
    /// The stream or its session has ended.
    void on_close(refusal why) noexcept;
    /// @}

private:
    /// The pseudo-fields and the others that the text has in a special place.
    struct received_fields {
        std::string method, path, authority, status, cookies, length, others;
        bool may_have_trailers = false;
    };

    std::string take_head(bool ends_stream);
    std::size_t read_message(std::string_view bytes);
    void submit_head(std::string_view head, bool is_final);
    void resume() noexcept;
    ssize_t fill(std::span<std::uint8_t> buffer, std::uint32_t& flags);
    void note_change() noexcept;

    http2_link* m_link;  // null once it has closed
    std::list<http2_stream*>::iterator m_entry;
    std::int32_t m_id;
    refusal m_refusal = refusal::none;
    bool m_is_dialled;
    bool m_has_changed = false;
    bool m_is_head = false;  // the method
    bool m_is_grpc = false;

    // Receiving.
    received_fields m_fields;
    std::size_t m_unacknowledged = 0;
    bool m_has_head = false;
    bool m_is_chunked = false;
    bool m_has_received_end = false;

    // Sending.
    std::unique_ptr<message_reader> m_reader;
    std::string m_unread;
    covey::byte_buffer m_content;
    std::string m_trailers;  // as lines
    bool m_has_submitted = false;
    bool m_is_complete = false;
    bool m_is_truncated = false;
    bool m_has_sent_end = false;
};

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

// ---- Sessions

class nghttp2_connection final : public http2_session, http2_link {
public:
    nghttp2_connection(activity& to_wake, channel& connection, request_handler on_request)
        : http2_link{to_wake, connection, on_request == nullptr}, m_on_request(std::move(on_request)) {
        nghttp2_option* options = nullptr;
        if (nghttp2_option_new(&options) != 0) throw std::bad_alloc();
        nghttp2_option_set_no_auto_window_update(options, 1);
        nghttp2_option_set_no_closed_streams(options, 1);
#if NGHTTP2_VERSION_NUM >= 0x013200
        nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(options, 1);  // gRPC allows such spaces
#endif
        nghttp2_option_set_max_send_header_block_length(options, 2 * message_reader::max_head_bytes);
        http2_link* const link = this;
        const int result = (is_dialled ? nghttp2_session_client_new2 : nghttp2_session_server_new2)(&engine, callbacks(), link, options);
        nghttp2_option_del(options);
        if (result != 0) throw std::bad_alloc();
        const std::array<nghttp2_settings_entry, 3> settings{{{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
                                                              {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, max_streams},
                                                              {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, stream_window}}};
        const std::span<const nghttp2_settings_entry> sent = std::span(settings).subspan(is_dialled ? 0 : 1);
        nghttp2_submit_settings(engine, NGHTTP2_FLAG_NONE, sent.data(), sent.size());
        nghttp2_session_set_local_window_size(engine, NGHTTP2_FLAG_NONE, 0, connection_window);
        owner.wake();
    }

    ~nghttp2_connection() override {
        end(channel::refusal::none);
        nghttp2_session_del(engine);
    }
    nghttp2_connection(const nghttp2_connection&) = delete;
    nghttp2_connection& operator=(const nghttp2_connection&) = delete;

    bool advance() override {
        if (m_has_ended) return false;
        const bool has_transferred = transport.transfer();
        if (is_dialled && !transport.has_failed() && !m_is_connected) {
            m_is_connected = transport.is_established();
            if (!m_is_connected) return has_transferred;
        }
        const bool has_read = receive();
        const bool has_written = flush();
        const bool is_done = nghttp2_session_want_read(engine) == 0 && nghttp2_session_want_write(engine) == 0;
        if (is_done || transport.has_ended()) end(m_is_connected && !has_settings ? channel::refusal::silence : channel::refusal::none);
        return has_transferred || has_read || has_written || m_has_ended;
    }

    std::unique_ptr<channel> open(activity& user) override {
        const std::uint32_t allowed = nghttp2_session_get_remote_settings(engine, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
        if (m_has_ended || m_is_closing || nghttp2_session_check_request_allowed(engine) == 0) return nullptr;
        if (streams() >= std::max(allowed, 1U)) return nullptr;
        return std::make_unique<http2_stream>(user, static_cast<http2_link&>(*this), 0);
    }

    void close() override {
        if (std::exchange(m_is_closing, true)) return;
        nghttp2_submit_goaway(engine, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(engine), NGHTTP2_NO_ERROR, nullptr, 0);
        owner.wake();
    }

    std::size_t streams() const noexcept override { return open_streams.size(); }
    bool has_ended() const noexcept override { return m_has_ended; }

private:
    bool receive() {
        const std::string_view input = transport.input();
        if (input.empty()) return false;
        if (is_dialled && !std::exchange(m_has_input, true) && input[0] != 0) {
            end(channel::refusal::other_protocol);
        } else if (nghttp2_session_mem_recv(engine, reinterpret_cast<const std::uint8_t*>(input.data()), input.size()) < 0) {
            end(channel::refusal::none);
        }
        transport.consume(input.size());
        return true;
    }

    /// Sends the frames of all streams in one write.
    bool flush() {
        if (m_has_ended || transport.backlog() != 0) return false;
        std::string frames;
        while (frames.size() < channel::window) {
            const std::uint8_t* next = nullptr;
            const ssize_t size = nghttp2_session_mem_send(engine, &next);
            if (size < 0) end(channel::refusal::none);
            if (size <= 0) break;
            frames += text_of(next, static_cast<std::size_t>(size));
        }
        if (!frames.empty()) transport.send(frames);
        return !frames.empty();
    }

    void end(channel::refusal why) noexcept {
        m_has_ended = true;
        while (!open_streams.empty()) open_streams.front()->on_close(why);
    }

    void on_frame(const nghttp2_frame_hd& frame) {
        if (frame.type == NGHTTP2_SETTINGS && !std::exchange(has_settings, true)) {
            for (http2_stream* const each : open_streams) each->owner().wake();
        }
        http2_stream* const stream = find(frame.stream_id);
        const bool ends_stream = (frame.flags & NGHTTP2_FLAG_END_STREAM) != 0;
        if (stream != nullptr && frame.type == NGHTTP2_HEADERS) stream->on_fields_end(ends_stream);
        if (stream != nullptr && frame.type == NGHTTP2_DATA && ends_stream) stream->on_data_end();
    }

    /// An exception must not pass through nghttp2.
    static int handle(void* link, std::invocable<nghttp2_connection&> auto work) noexcept try {
        work(static_cast<nghttp2_connection&>(*static_cast<http2_link*>(link)));
        return 0;
    } catch (const std::exception&) {
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }

    static int begin_fields(nghttp2_session*, const nghttp2_frame* frame, void* link) {
        return handle(link, [frame](nghttp2_connection& self) {
            if (self.is_dialled || frame->hd.type != NGHTTP2_HEADERS || frame->headers.cat != NGHTTP2_HCAT_REQUEST) return;
            self.m_on_request(std::make_unique<http2_stream>(self.owner, static_cast<http2_link&>(self), frame->hd.stream_id));
        });
    }

    static int take_field(nghttp2_session*, const nghttp2_frame* frame, const std::uint8_t* name, std::size_t name_size,
                          const std::uint8_t* value, std::size_t value_size, std::uint8_t, void* link) {
        return handle(link, [&](nghttp2_connection& self) {
            if (http2_stream* const stream = self.find(frame->hd.stream_id))
                stream->on_field(text_of(name, name_size), text_of(value, value_size));
        });
    }

    static int take_data(nghttp2_session* session, std::uint8_t, std::int32_t id, const std::uint8_t* bytes, std::size_t size, void* link) {
        nghttp2_session_consume_connection(session, size);
        return handle(link, [&](nghttp2_connection& self) {
            if (http2_stream* const stream = self.find(id)) stream->on_data(text_of(bytes, size));
        });
    }

    static int take_frame(nghttp2_session*, const nghttp2_frame* frame, void* link) {
        return handle(link, [frame](nghttp2_connection& self) { self.on_frame(frame->hd); });
    }

    static int note_sent(nghttp2_session*, const nghttp2_frame* frame, void* link) {
        if (frame->hd.type > NGHTTP2_HEADERS || (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) return 0;
        if (http2_stream* const stream = static_cast<http2_link*>(link)->find(frame->hd.stream_id)) stream->on_sent_end();
        return 0;
    }

    static int note_closed(nghttp2_session*, std::int32_t id, std::uint32_t cause, void* link) {
        if (http2_stream* const stream = static_cast<http2_link*>(link)->find(id))
            stream->on_close(cause == NGHTTP2_REFUSED_STREAM ? channel::refusal::unprocessed : channel::refusal::none);
        return 0;
    }

    static const nghttp2_session_callbacks* callbacks() {
        static const nghttp2_session_callbacks* const all = [] {
            nghttp2_session_callbacks* made = nullptr;
            if (nghttp2_session_callbacks_new(&made) != 0) throw std::bad_alloc();
            nghttp2_session_callbacks_set_on_begin_headers_callback(made, begin_fields);
            nghttp2_session_callbacks_set_on_header_callback(made, take_field);
            nghttp2_session_callbacks_set_on_data_chunk_recv_callback(made, take_data);
            nghttp2_session_callbacks_set_on_frame_recv_callback(made, take_frame);
            nghttp2_session_callbacks_set_on_frame_send_callback(made, note_sent);
            nghttp2_session_callbacks_set_on_stream_close_callback(made, note_closed);
            return made;
        }();
        return all;
    }

    request_handler m_on_request;
    bool m_is_connected = false;
    bool m_has_input = false;
    bool m_is_closing = false;
    bool m_has_ended = false;
};

}  // namespace

std::unique_ptr<http2_session> http2_session::accept(activity& owner, channel& transport, request_handler on_request) {
    return std::make_unique<nghttp2_connection>(owner, transport, std::move(on_request));
}

std::unique_ptr<http2_session> http2_session::dial(activity& owner, channel& transport) {
    return std::make_unique<nghttp2_connection>(owner, transport, nullptr);
}

}  // namespace peerd::relaying
