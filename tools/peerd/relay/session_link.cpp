#include <peerd/relay/session_link.hpp>

#include <peerd/relay/sockets.hpp>

namespace peerd::relaying {

namespace {

/// As for a replica's heartbeats. @{
constexpr auto session_silence_time = 800ms;
constexpr auto session_answer_timeout = 10s;
/// @}
constexpr std::size_t max_unanswered = 65536;
constexpr std::size_t question_bytes = sizeof(std::uint64_t) + sizeof(session_event);

}  // namespace

std::string answer_session_frame(std::string_view payload, offer_table& offers, clock::time_point now) {
    std::uint64_t rank = 0;
    if (payload.size() > question_bytes) {
        covey::byte_reader in(covey::as_bytes_view(payload));
        const auto key = in.number<std::uint64_t>();
        rank = offers.note_session(std::string(payload.substr(question_bytes)), key, in.number<session_event>(), now);
    }
    covey::byte_buffer encoded;
    covey::byte_writer(encoded).number(rank);
    return std::string(covey::as_text(encoded));
}

std::optional<std::uint64_t> session_link::send(std::uint64_t key, session_event event) {
    if (m_replica.hop().empty()) return m_offers.note_session(m_replica.id(), key, event, now());
    if (!m_replica.keys() || m_unanswered.size() == max_unanswered) return 0;
    // While its daemon is lost, one question at a time finds out whether it is back.
    if (m_is_lost && m_channel) return 0;
    m_unanswered.push_back({key, event, now()});
    m_channel ? transmit(m_unanswered.back()) : connect();
    m_channel->has_failed() ? m_owner.wake() : m_owner.wake_by(now() + session_silence_time);
    return m_is_lost ? std::optional<std::uint64_t>(0) : std::nullopt;
}

void session_link::connect() {
    m_has_answered = false;
    m_channel = std::make_unique<hop_channel>(m_owner, dial(m_replica.hop()), m_replica.keys(), hop_channel::role::client);
    for (const question& each : m_unanswered) transmit(each);
}

void session_link::transmit(const question& asked) {
    covey::byte_buffer encoded;
    covey::byte_writer out(encoded);
    out.number(asked.key);
    out.number(asked.event);
    out.raw(covey::as_bytes_view(m_replica.id()));
    m_channel->send_frame(hop_frame::session, covey::as_text(encoded));
}

std::vector<session_link::answer> session_link::advance() {
    std::vector<answer> answers;
    if (!m_channel) return answers;
    while (m_channel->transfer()) {}
    for (const std::string& each : m_channel->take_sessions()) {
        if (m_unanswered.empty() || each.size() < sizeof(std::uint64_t)) break;
        const auto rank = covey::byte_reader(covey::as_bytes_view(each)).number<std::uint64_t>();
        if (!std::exchange(m_is_lost, false)) answers.push_back({m_unanswered[0].key, rank});
        m_unanswered.pop_front();
        m_has_answered = true;
    }
    if (m_channel->has_failed() && m_has_answered && !m_unanswered.empty()) connect();  // it may only have been idle for too long
    const bool is_late = !m_unanswered.empty() && now() >= m_unanswered[0].since + session_answer_timeout;
    if (is_late || m_channel->has_failed()) {
        if (m_is_lost) m_unanswered.clear();
        for (const question& each : m_unanswered) answers.push_back({each.key, 0});
        m_unanswered.clear();
        m_channel.reset();
        m_is_lost = m_is_lost || is_late;
    }
    if (!m_unanswered.empty()) m_owner.wake_by(now() + session_silence_time);
    return answers;
}

bool session_link::is_silent() const noexcept { return !m_unanswered.empty() && now() >= m_unanswered[0].since + session_silence_time; }

}  // namespace peerd::relaying
