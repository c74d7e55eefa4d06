#include <peerd/relay/client_connection.hpp>

#include <peerd/relay/http_head.hpp>

namespace peerd::relaying {

namespace {

/// For beginning a request, for finishing its head, and for reading on. The program limits all other waits.
constexpr auto client_timeout = 60s;
constexpr auto closing_timeout = 2s;
constexpr auto detection_timeout = 500ms;

}  // namespace

client_connection::client_connection(reactor& loop, router& routes, accepted_socket client)
    : activity(loop),
      m_router(routes),
      m_permit(std::move(client.counted)),
      m_host(std::move(client.host)),
      m_client(*this, std::move(client.socket)),
      m_last_progress(loop.now()) {
    routes.clients().insert(this);
}

client_connection::~client_connection() {
    if (m_exchange) m_client.abort();
    m_router.clients().erase(this);
}

void client_connection::step() {
    repeat([this] { return advance(); });
    if (m_client.has_failed()) return finish();
    const bool has_backlog = m_client.backlog() != 0;
    if (m_exchange && !m_exchange->is_answered() && !has_backlog) return;
    const clock::time_point deadline = m_last_progress + (m_phase == phase::closing && !has_backlog ? closing_timeout : client_timeout);
    loop().now() < deadline ? wake_by(deadline) : finish();
}

bool client_connection::advance() {
    bool has_moved = m_client.transfer();
    if (m_client.has_failed()) return false;
    if (m_exchange) {
        has_moved |= continue_request();
        if (has_moved) m_last_progress = loop().now();
    } else if (m_phase == phase::closing) {
        m_client.consume(m_client.input().size());
        if (m_client.has_ended() && m_client.backlog() == 0) finish();
    } else {
        has_moved |= m_phase == phase::serving ? begin_request() : detect_protocol();
    }
    return has_moved;
}

bool client_connection::detect_protocol() {
    if (m_client.input().empty()) {
        if (m_client.has_ended()) finish();
        return false;
    }
    if (m_phase == phase::silent) enter(phase::detecting);
    const protocol found = relay_reads_http() ? protocol_of(m_client.input()) : protocol::other;
    if (!m_client.has_ended()) {
        if (found == protocol::likely_http) return false;
        if (found == protocol::likely_other && loop().now() < m_last_progress + detection_timeout) {
            wake_by(m_last_progress + detection_timeout);
            return false;
        }
    }
    enter(phase::serving);
    if (found != protocol::http) m_exchange = std::make_unique<exchange>(m_router, *this, m_client, m_host, nullptr, "");
    return true;
}

bool client_connection::begin_request() {
    const std::size_t blank = std::min(m_client.input().size(), m_client.input().find_first_not_of(crlf));
    m_client.consume(blank);
    const std::string_view input = m_client.input();
    if (!input.empty()) {
        if (!m_reader) {
            m_reader = message_reader::for_request();
            m_last_progress = loop().now();
        }
        if (const std::size_t length = m_reader->read_head(input)) {
            m_exchange = std::make_unique<exchange>(m_router, *this, m_client, m_host, std::move(m_reader), input.substr(0, length));
            m_client.consume(length);
            return true;
        }
    }
    const message_fault* const fault = m_reader ? m_reader->fault() : nullptr;
    if (fault != nullptr) m_client.send(error_response(fault->status, fault->reason, input.starts_with("HEAD ")));
    if (fault == nullptr && !m_client.has_ended() && !(input.empty() && m_router.is_closed())) return blank != 0;
    enter(phase::closing);
    return true;
}

bool client_connection::continue_request() {
    const bool has_moved = m_exchange->advance();
    const exchange::outcome result = m_exchange->result();
    if (result == exchange::outcome::undecided) return has_moved;
    if (m_client.backlog() != 0) {
        if (result == exchange::outcome::keep || m_client.input().empty()) return has_moved;
        m_client.consume(m_client.input().size());  // the client may not read before it has sent everything
    } else if (result == exchange::outcome::reset) {
        finish();
    } else {
        m_exchange.reset();
        if (result == exchange::outcome::close) enter(phase::closing);
    }
    return true;
}

void client_connection::enter(phase next) {
    m_phase = next;
    m_last_progress = loop().now();
    if (next == phase::closing) m_client.end_output();
}

}  // namespace peerd::relaying
