#include <peerd/relay/hop_server.hpp>

#include <peerd/relay/session_directory.hpp>

namespace peerd::relaying {

namespace {

constexpr auto handshake_timeout = 5s;
constexpr std::size_t max_unauthenticated = 1024;
/// A host that has lost its cluster key or certificate learns no further secret.
constexpr auto secret_lifetime = 10min;
/// How long a replica may take to read the rest of a connection that the other daemon has closed.
constexpr auto leftover_timeout = 60s;

/// Passes on bytes and an orderly end. Returns true if there were bytes.
bool pass_on(channel& from, channel& to) {
    const bool has_bytes = !from.input().empty() && to.backlog() == 0;
    if (has_bytes) {
        to.send(from.input());
        from.consume(from.input().size());
    }
    if (from.has_ended() && !from.is_cut() && from.input().empty()) to.end_output();
    return has_bytes;
}

}  // namespace

/// Once the replica is reached, the other daemon closes first. Otherwise a reset could discard the end of a response.
class hop_server::connection final : public replica_user {
public:
    connection(reactor& loop, hop_server& server, accepted_socket client)
        : replica_user(loop),
          m_server(server),
          m_permit(std::move(client.counted)),
          m_hop(*this, std::move(client.socket), server.m_keys, hop_channel::role::server),
          m_deadline(loop.now() + handshake_timeout),
          m_pending(server.m_unauthenticated.insert(server.m_unauthenticated.end(), this)) {
        if (server.m_unauthenticated.size() <= max_unauthenticated) return;
        server.m_unauthenticated.front()->finish();
        server.m_unauthenticated.front()->end_handshake();
    }

    ~connection() override {
        end_handshake();
        if (m_replica && (m_hop.is_cut() || !m_replica->has_ended())) m_replica->abort();
    }

    std::size_t connections() const noexcept override { return 1; }

private:
    void end_handshake() noexcept {
        if (!m_pending) return;
        m_server.m_unauthenticated.erase(*m_pending);
        m_pending.reset();
        m_deadline.reset();
    }

    void step() override {
        repeat([this] { return advance(); });
        if (m_deadline) loop().now() < *m_deadline ? wake_by(*m_deadline) : finish();
    }

    bool advance() {
        bool has_moved = m_hop.transfer();
        if (m_hop.is_authenticated()) end_handshake();
        for (const std::string& each : m_hop.take_sessions())
            m_hop.send_frame(hop_frame::session, answer_session_frame(each, m_server.m_offers, loop().now()));
        if (m_hop.take_heartbeat() && m_hop.backlog() == 0) m_hop.send_frame(hop_frame::heartbeat);
        if (!m_is_opened && !m_hop.wanted_replica().empty()) connect();
        if (m_is_opened) has_moved |= relay();
        if (!m_hop.has_failed()) return has_moved;
        if (!m_deadline) m_deadline = loop().now() + leftover_timeout;
        const bool has_leftover = m_is_opened && !m_hop.is_cut() && m_replica->has_ended() && m_replica->backlog() != 0;
        if (!has_moved && !has_leftover) finish();
        return has_moved;
    }

    void connect() {
        if (!m_offer) m_offer.emplace(m_server.m_offers, m_hop.wanted_replica(), *this);
        if (m_offer->port() == 0) return finish();
        if (!m_replica) m_replica = m_offer->connect(*this);
        m_replica->transfer();
        if (m_replica->has_failed()) return finish();
        m_is_opened = m_replica->is_established();
        if (m_is_opened) m_hop.send_opened(*m_replica->facts(), m_offer->port());
    }

    bool relay() {
        if (m_offer->port() == 0 && !std::exchange(m_has_sent_withdrawn, true)) m_hop.send_frame(hop_frame::withdrawn);
        bool has_moved = pass_on(m_hop, *m_replica);
        has_moved |= m_replica->transfer();
        if (!m_hop.has_failed() && pass_on(*m_replica, m_hop)) {
            m_replica->acknowledge();
            has_moved = true;
        }
        const bool is_over = m_replica->has_failed() && m_replica->has_ended() && m_replica->input().empty();
        if (is_over && !std::exchange(m_has_sent_cut, true)) m_hop.send_frame(hop_frame::cut);
        return has_moved;
    }

    hop_server& m_server;
    accepted_socket::permit m_permit;
    hop_channel m_hop;
    std::optional<offer_table::subscription> m_offer;
    std::unique_ptr<channel> m_replica;
    std::optional<clock::time_point> m_deadline;
    std::optional<std::list<connection*>::iterator> m_pending;
    bool m_is_opened = false;
    bool m_has_sent_withdrawn = false;
    bool m_has_sent_cut = false;
};

hop_address hop_server::open(reactor& loop, const std::string& bind_host, const std::string& advertised_host) {
    if (!m_keys || loop.now() >= m_next_secret) {
        std::vector<covey::net::cluster_key> secrets{covey::net::cluster_key::generate()};
        if (m_keys) secrets.push_back(m_secrets.front());
        m_keys = make_hop_keys(secrets);
        m_secrets = std::move(secrets);
        m_next_secret = loop.now() + secret_lifetime;
    }
    if (m_listener == nullptr) {
        const auto serve = [this, &loop](accepted_socket client) {
            keep_alive(client.socket, 5s, 1s);  // a daemon that has vanished must not hold up a drain
            loop.spawn<connection>(*this, std::move(client));
        };
        m_listener = &loop.spawn<listener>(bind_host + ":0", m_limit, serve);
    }
    const std::string& bound = m_listener->address();
    return {advertised_host + bound.substr(bound.rfind(':')), m_secrets.front().to_text()};
}

}  // namespace peerd::relaying
