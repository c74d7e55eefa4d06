#include <peerd/relay/hop_channel.hpp>

#include <charconv>

namespace peerd::relaying {

namespace {

constexpr std::size_t frame_header_bytes = 3;
constexpr std::size_t max_frame_payload = 65535;
constexpr std::size_t max_handshake_bytes = 4096;

}  // namespace

hop_keys make_hop_keys(std::span<const covey::net::cluster_key> secrets) {
    return std::make_shared<const covey::net::tls_context>(secrets, covey::cluster_id::from_name("peerd relay 1"));
}

hop_channel::hop_channel(activity& owner, descriptor socket, hop_keys keys, role side)
    : channel(owner, std::move(socket)), m_tls(std::move(keys), side) {
    send_frames();
}

hop_channel::~hop_channel() {
    if (!m_facts || m_has_sent_end || is_aborted()) return;
    try {
        end_output();
    } catch (const std::exception&) {
        // The replica then sees a reset instead of an orderly end.
    }
    abort();  // nothing is in transit, and TIME_WAIT would use up the local ports if a replica closes after each response
}

void hop_channel::send_frame(hop_frame kind, std::string_view payload) {
    add_frame(kind, payload);
    send_frames();
}

void hop_channel::send(std::string_view bytes) {
    for (std::size_t at = 0; at < bytes.size(); at += max_frame_payload) add_frame(hop_frame::data, bytes.substr(at, max_frame_payload));
    send_frames();
}

void hop_channel::end_output() {
    if (!std::exchange(m_has_sent_end, true)) send_frame(hop_frame::end);
}

void hop_channel::add_frame(hop_frame kind, std::string_view payload) {
    covey::byte_writer out(m_outgoing);
    out.number(kind);
    payload = payload.substr(0, max_frame_payload);
    out.number(static_cast<std::uint16_t>(payload.size()));
    out.raw(covey::as_bytes_view(payload));
}

void hop_channel::send_frames() {
    if (is_authenticated()) m_tls.write(std::exchange(m_outgoing, {}));
    covey::byte_buffer encrypted;
    m_tls.take(encrypted);
    channel::send(covey::as_text(encrypted));
}

void hop_channel::on_received(std::string_view bytes) {
    m_tls.feed(covey::as_bytes_view(bytes));
    const std::span<std::byte> buffer = std::as_writable_bytes(scratch());
    while (const std::size_t count = m_tls.read(buffer)) m_incoming.append(buffer.first(count));
    while (m_incoming.size() >= frame_header_bytes) {
        covey::byte_reader in(m_incoming);
        const auto kind = in.number<hop_frame>();
        const auto size = in.number<std::uint16_t>();
        if (in.left() < size) break;
        on_frame(kind, covey::as_text(in.raw(size)));
        m_incoming.consume(frame_header_bytes + size);
    }
    m_incoming.shrink(0);
    send_frames();
    const bool is_handshaking = m_tls.status() == covey::net::tls_session::state::handshaking;
    if (is_handshaking) m_handshake_bytes += bytes.size();
    if (bytes.empty() || m_handshake_bytes > max_handshake_bytes || !(is_handshaking || is_authenticated())) fail();
}

void hop_channel::on_frame(hop_frame kind, std::string_view payload) {
    switch (kind) {
        case hop_frame::data: add_input(payload); break;
        case hop_frame::end: end_input(); break;
        case hop_frame::open: m_wanted_replica = payload; break;
        case hop_frame::opened:
            if (!payload.empty()) m_facts = {std::string(payload.substr(1)), static_cast<program_protocol>(payload[0])};
            break;
        case hop_frame::cut: fail(); break;
        case hop_frame::withdrawn: m_is_withdrawn = true; break;
        case hop_frame::heartbeat: m_has_heartbeat = true; break;
        case hop_frame::session: m_sessions.emplace_back(payload); break;
        case hop_frame::port: std::from_chars(payload.data(), payload.data() + payload.size(), m_replica_port); break;
    }
}

}  // namespace peerd::relaying
