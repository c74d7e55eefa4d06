#include <peerd/relay/http2_session.hpp>

#include <peerd/relay/http2_stream.hpp>

#include <array>

namespace peerd::relaying {

namespace {

constexpr std::uint32_t max_streams = 1024;
/// Each stream is bounded by its own window, so that one which is not read holds up no other.
constexpr std::uint32_t stream_window = 256 << 10;
constexpr std::int32_t connection_window = 1 << 30;

std::string_view text_of(const std::uint8_t* bytes, std::size_t size) noexcept { return {reinterpret_cast<const char*>(bytes), size}; }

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
