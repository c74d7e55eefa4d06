#include <peerd/relay/session_directory.hpp>

#include <algorithm>

namespace peerd::relaying {

namespace {

/// Asking again also tells the replica's daemon that the session is in use.
constexpr auto session_memory_time = 2s;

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

}  // namespace peerd::relaying
