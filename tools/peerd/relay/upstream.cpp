#include <peerd/relay/upstream.hpp>

#include <peerd/relay/sockets.hpp>

namespace peerd::relaying {

namespace {

/// Below the keep-alive time of common servers.
constexpr auto idle_upstream_timeout = 1s;
constexpr auto idle_session_timeout = 10s;
constexpr auto starvation_time = 100ms;
constexpr std::size_t max_idle_upstreams = 1024;
constexpr auto trial_interval = 250ms;
constexpr auto trial_timeout = 3s;

constexpr auto tick = 100ms;
constexpr unsigned ticks_until_silent = 8;
constexpr unsigned ticks_until_redial = 20;
constexpr unsigned ticks_until_lost = 100;

/// Bytes that nobody has asked for must not become the next client's response.
bool is_clean(const channel& idle) noexcept { return idle.input().empty() && !idle.has_ended() && !idle.has_failed(); }

}  // namespace

upstream::upstream(reactor& loop, offer_table& offers, const replica_address& address, activity& observer)
    : replica_user(loop), m_id(address.id), m_observer(observer), m_hop{address.hop.address, {}} {
    if (!m_hop.address.empty()) return;
    m_port = m_offer.emplace(offers, m_id, *this).port();
    m_is_ejected = m_port == 0;
    if (const replica_facts* const facts = m_offer->facts()) learn(*facts);
}

void upstream::learn(const replica_facts& facts) noexcept {
    m_speaks_http1 |= facts.protocol == program_protocol::http1;
    if (facts.protocol == program_protocol::http2 && !m_speaks_http2.has_value()) m_speaks_http2 = true;
}

void upstream::set_secret(const std::string& secret) {
    if (m_offer || secret == m_hop.secret) return;
    try {
        const auto key = covey::net::cluster_key::parse(secret);
        m_keys = make_hop_keys({&key, 1});
        m_hop.secret = secret;
    } catch (const covey::error&) {
        // One daemon's bad report must not keep the other replicas from being listed.
    }
}

bool upstream::is_silent() const noexcept { return m_silent_ticks >= ticks_until_silent; }
bool upstream::is_lost() const noexcept { return m_silent_ticks >= ticks_until_lost; }

void upstream::eject() noexcept {
    if (std::exchange(m_is_ejected, true)) return;
    m_trial_start = loop().now();
    wake();
    m_observer.wake();
}

upstream::request_entry upstream::add_request(activity& owner) {
    if (m_keys && !m_heartbeats) wake();
    return m_requests.insert(m_requests.end(), &owner);
}

std::unique_ptr<hop_channel> upstream::dial_daemon(activity& owner) {
    return std::make_unique<hop_channel>(owner, dial(m_hop.address), m_keys, hop_channel::role::client);
}

std::unique_ptr<channel> upstream::connect(activity& owner) {
    if (!m_keys) return m_offer ? m_offer->connect(owner) : std::make_unique<channel>(owner, descriptor());
    std::unique_ptr<hop_channel> connection = dial_daemon(owner);
    connection->send_frame(hop_frame::open, m_id);
    return connection;
}

std::unique_ptr<channel> upstream::open_stream(activity& owner) {
    for (shared_connection& each : m_sessions) {
        each.last_used = loop().now();
        if (std::unique_ptr<channel> stream = each.session->open(owner)) return stream;
    }
    shared_connection added{connect(*this), nullptr, loop().now()};
    added.session = http2_session::dial(*this, *added.transport);
    return m_sessions.emplace_back(std::move(added)).session->open(owner);
}

std::unique_ptr<channel> upstream::reuse(activity& owner, bool can_retry) {
    if (m_idle.empty()) return nullptr;
    m_keep_alive.note_open(loop().now() - m_idle.front().since);
    if (!can_retry && !m_keep_alive.is_safe(loop().now() - m_idle.back().since, loop().now())) {
        m_idle.resize(1);  // enough for the proof
        return nullptr;
    }
    std::unique_ptr<channel> connection = std::move(m_idle.back().connection);
    m_idle.pop_back();
    connection->set_owner(owner);
    return connection;
}

void upstream::keep(std::unique_ptr<channel> connection, bool was_reused) {
    if (was_reused) m_keep_alive.note_reused();
    while (connection->transfer() && is_clean(*connection)) {}
    if (connection->is_withdrawn()) eject();
    if (!is_clean(*connection)) note_stale_connection();
    if (!is_usable() || !is_clean(*connection) || m_idle.size() >= max_idle_upstreams || should_free_thread()) return;
    connection->set_owner(*this);
    m_idle.push_back({std::move(connection), loop().now()});
    wake_by(m_idle.front().since + idle_upstream_timeout);
}

void upstream::add_new_connection() {
    if (m_new_connections++ == 0) m_last_progress = loop().now();
    if (!m_idle.empty()) wake_by(m_last_progress + starvation_time);
}

void upstream::remove_new_connection() noexcept {
    --m_new_connections;
    m_last_progress = loop().now();
}

/// Many servers have one thread, or a few, and give each to one connection until that closes. So while new connections get no
/// response, kept ones are closed one by one.
bool upstream::should_free_thread() {
    if (m_new_connections == 0) return false;
    const bool is_due = loop().now() >= m_last_progress + starvation_time;
    if (is_due) m_last_progress = loop().now();
    wake_by(m_last_progress + starvation_time);
    return is_due;
}

void upstream::step() {
    const bool was_usable = is_usable();
    if (m_offer && m_offer->port() != m_port) {
        m_previous_port = std::exchange(m_port, m_offer->port());
        m_is_ejected = m_port == 0;
        m_trial.reset();
        close_idle();
    }
    if (m_keys) exchange_heartbeats();
    advance_sessions();
    check_idle();
    if (m_is_ejected && (!m_offer || m_port != 0)) try_to_readmit();
    if (is_usable() != was_usable) m_observer.wake();
}

void upstream::check_idle() {
    std::erase_if(m_idle, [this](const idle_connection& each) {
        while (each.connection->transfer() && is_clean(*each.connection)) {}
        if (each.connection->is_withdrawn()) eject();
        const clock::duration idle = loop().now() - each.since;
        is_clean(*each.connection) ? m_keep_alive.note_open(idle) : m_keep_alive.note_closed(idle, loop().now());
        return !is_clean(*each.connection) || idle >= idle_upstream_timeout;
    });
    if (!is_usable()) close_idle();
    if (!m_idle.empty() && should_free_thread()) m_idle.erase(m_idle.begin());
    if (!m_idle.empty()) wake_by(m_idle.front().since + idle_upstream_timeout);
}

void upstream::advance_sessions() {
    std::erase_if(m_sessions, [this](shared_connection& each) {
        repeat([&each] { return each.session->advance(); });
        if (each.transport->is_withdrawn()) eject();
        if (each.session->streams() != 0) {
            each.last_used = loop().now();
            return false;
        }
        if (!each.session->has_ended() && is_usable() && loop().now() < each.last_used + idle_session_timeout) {
            wake_by(each.last_used + idle_session_timeout);
            return false;
        }
        each.session->close();
        each.session->advance();
        return true;
    });
}

void upstream::try_to_readmit() {
    if (!m_trial && loop().now() >= m_trial_start + trial_interval) {
        m_trial = connect(*this);
        m_trial_start = loop().now();
    }
    if (m_trial) {
        while (m_trial->transfer()) {}
        m_is_ejected = !m_trial->is_established();
        if (!m_is_ejected || m_trial->has_failed() || loop().now() >= m_trial_start + trial_timeout) m_trial.reset();
    }
    if (m_is_ejected) wake_by(m_trial ? m_trial_start + trial_timeout : m_trial_start + trial_interval);
}

/// An unused replica needs no heartbeats: a request is sent on a new connection only after the other daemon has answered on it.
void upstream::exchange_heartbeats() {
    if (m_heartbeats) {
        while (m_heartbeats->transfer()) {}
        if (m_heartbeats->take_heartbeat()) m_silent_ticks = 0;
    }
    if (loop().now() < m_next_tick) return wake_by(m_next_tick);
    if (connections() == 0 && m_silent_ticks == 0) return m_heartbeats.reset();
    m_next_tick = loop().now() + tick;
    wake_by(m_next_tick);
    ++m_silent_ticks;
    if (!m_heartbeats || m_heartbeats->has_failed() || m_silent_ticks % ticks_until_redial == 0) m_heartbeats = dial_daemon(*this);
    m_heartbeats->send_frame(hop_frame::heartbeat);
    if (!is_silent()) return;
    for (activity* each : m_requests) each->wake();
}

}  // namespace peerd::relaying
