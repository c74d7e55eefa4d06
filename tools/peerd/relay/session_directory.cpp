#include <peerd/relay/session_directory.hpp>

#include <peerd/relay/sockets.hpp>

#include <algorithm>

namespace peerd::relaying {

namespace {

/// Asking again also tells the replica's daemon that the session is in use.
constexpr auto session_memory_time = 2s;

/// As for a replica's heartbeats. @{
constexpr auto session_silence_time = 800ms;
constexpr auto session_answer_timeout = 10s;
/// @}
constexpr std::size_t max_unanswered = 65536;
constexpr std::size_t question_bytes = sizeof(std::uint64_t) + sizeof(session_event);

}  // namespace

void session_directory::advance() {
    for (auto& [replica, link] : m_links) {
        for (const session_link::answer& each : link.advance()) {
            const auto found = m_entries.find(each.key);
            if (found == m_entries.end()) continue;
            entry& known = found->second;
            const auto asked = std::find(known.awaited.begin(), known.awaited.end(), replica);
            if (asked != known.awaited.end()) known.awaited.erase(asked);
            if (!known.is_settled) known.expiry = now() + session_memory_time;
            take(known, replica, each.rank);
        }
    }
    if (now() >= m_next_purge) {
        m_next_purge = now() + session_memory_time;
        std::erase_if(m_entries, [this](auto& each) {
            const auto is_listed = [this](std::uint64_t replica) { return m_links.contains(replica); };
            return now() >= each.second.expiry && std::none_of(each.second.awaited.begin(), each.second.awaited.end(), is_listed);
        });
    }
    if (!m_entries.empty()) m_owner.wake_by(m_next_purge);
}

session_directory::entry& session_directory::entry_of(std::uint64_t key) {
    if (m_entries.empty()) m_owner.wake_by(now() + session_memory_time);
    entry& known = m_entries[key];
    const bool is_searching = known.is_searched && !known.is_settled && !known.awaited.empty();
    if (now() >= known.expiry && !is_searching) known = {.awaited = std::move(known.awaited), .expiry = now() + session_memory_time};
    return known;
}

void session_directory::take(entry& known, std::uint64_t replica, std::uint64_t rank) noexcept {
    if (rank <= known.rank) return;
    known.rank = rank;
    known.holder = replica;
}

void session_directory::send(std::uint64_t key, entry& known, std::uint64_t replica, session_event event) {
    const auto link = m_links.find(replica);
    if (link == m_links.end()) return;
    const std::optional<std::uint64_t> rank = link->second.send(key, event);
    rank ? take(known, replica, *rank) : known.awaited.push_back(replica);
}

std::optional<std::uint64_t> session_directory::find(std::uint64_t key) {
    entry& known = entry_of(key);
    if (!std::exchange(known.is_searched, true)) {
        for (const auto& each : m_links) send(key, known, each.first, session_event::wanted);
    }
    // A silent daemon holds up only the sessions that it may have.
    const auto must_answer = [&](std::uint64_t replica) {
        const auto link = m_links.find(replica);
        return link != m_links.end() && (known.holder == 0 || !link->second.is_silent());
    };
    if (!known.is_settled && std::any_of(known.awaited.begin(), known.awaited.end(), must_answer)) return std::nullopt;
    if (!std::exchange(known.is_settled, true)) known.expiry = now() + session_memory_time;
    return known.holder;
}

void session_directory::assign(std::uint64_t key, std::uint64_t replica) {
    entry& known = entry_of(key);
    send(key, known, replica, session_event::chosen);
    known.holder = replica;
}

void session_directory::announce(std::uint64_t key, std::uint64_t replica, session_event event) {
    entry& known = entry_of(key);
    send(key, known, replica, event);
    if (event != session_event::issued) return;
    known.holder = replica;
    known.rank = ~std::uint64_t{0};
    known.is_searched = known.is_settled = true;
}

bool session_directory::is_awaited(std::uint64_t key, std::uint64_t replica) const {
    const auto found = m_entries.find(key);
    return found != m_entries.end() && m_links.contains(replica) && std::ranges::count(found->second.awaited, replica) != 0;
}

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
