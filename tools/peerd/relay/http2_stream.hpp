// One stream of an http2_session. It translates frames to the text of HTTP/1.1, and that text to frames.
#pragma once

#include <peerd/relay/channel.hpp>
#include <peerd/relay/message_reader.hpp>

#include <nghttp2/nghttp2.h>

#include <unordered_map>

namespace peerd::relaying {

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

}  // namespace peerd::relaying
