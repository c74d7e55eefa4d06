#include <peerd/relay/replica_channel.hpp>

#include <peerd/relay/sockets.hpp>

#include <covey/util/backoff.hpp>

namespace peerd::relaying {

namespace {

/// On loopback, a handshake that is not dropped is over long before the first pause.
constexpr covey::util::backoff redial_backoff{4ms, 32ms};

/// `response`: its first bytes.
bool begins_event_stream(std::string_view response) noexcept {
    return response.substr(0, response.find("\r\n\r\n")).find("text/event-stream") != std::string_view::npos;
}

}  // namespace

replica_channel::replica_channel(activity& owner, std::uint16_t port, std::shared_ptr<target> replica)
    : channel(owner),
      m_port(port),
      m_target(std::move(replica)),
      m_queue(&m_target->waiting),
      m_entry(m_queue->insert(m_queue->end(), &owner)),
      m_forced_stops(forced_stops(port)) {}

bool replica_channel::is_established() {
    if (!m_entry) return true;
    if (*m_entry != m_queue->begin() || has_failed()) return false;
    activity& owner = ***m_entry;
    if (owner.loop().now() >= m_next_attempt && (m_attempts == 0 || !channel::is_established())) {
        set_socket(dial(m_port));
        m_next_attempt = owner.loop().now() + redial_backoff.at(m_attempts++);
    }
    if (channel::is_established()) {
        leave_queue();
        return true;
    }
    has_failed() ? owner.wake() : owner.wake_by(m_next_attempt);
    return false;
}

/// Other protocols mark their own end, and a reset could discard that mark.
void replica_channel::on_received(std::string_view bytes) {
    m_is_upgraded = m_is_upgraded || bytes.starts_with("HTTP/1.1 101 ");
    if (bytes.starts_with("HTTP/1.")) {
        m_has_responded = true;
        m_stream.reset();
        if (m_is_upgraded || begins_event_stream(bytes)) m_stream.emplace(m_port);
    }
    if (bytes.empty() && !m_is_upgraded && m_target->facts.protocol != program_protocol::tcp) {
        // A program that has closed a kept connection before a request arrived has cut that request, as if by a reset.
        if (forced_stops(m_port) != m_forced_stops || (m_awaits_response && has_unacknowledged_bytes())) return fail();
    }
    m_awaits_response = false;
    channel::on_received(bytes);
}

void replica_channel::leave_queue() noexcept {
    if (!m_entry) return;
    const bool was_first = *m_entry == m_queue->begin();
    m_queue->erase(*m_entry);
    m_entry.reset();
    if (was_first && !m_queue->empty()) m_queue->front()->wake();
}

}  // namespace peerd::relaying
