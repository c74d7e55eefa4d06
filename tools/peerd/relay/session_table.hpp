// The sessions of one replica. Its own daemon keeps them, so they last as long as it does, and every gateway can ask. No I/O.
#pragma once

#include <chrono>
#include <cstdint>
#include <list>
#include <optional>
#include <unordered_map>

namespace peerd::relaying {

/// Daemons exchange these numbers: never renumber.
enum class session_event : std::uint8_t {
    wanted = 0,  ///< a gateway has a request with the key
    chosen = 1,  ///< the replica was given a request with it, or has mentioned it in a body
    issued = 2,  ///< the replica has put it in the head of a response
};

class session_table {
public:
    using time_point = std::chrono::steady_clock::time_point;
    /// Beyond this number, it forgets the one that has been unused for longest.
    static constexpr std::size_t max_sessions = 100'000;

    /// Returns 0 unless the replica has the session. If several have it, it belongs to the one with the highest result: the last
    /// that has issued the key, or else the first that was given it.
    std::uint64_t note(std::uint64_t key, session_event event, time_point now) {
        auto found = m_by_key.find(key);
        if (found == m_by_key.end()) {
            if (event == session_event::wanted) return 0;
            if (m_by_key.size() == max_sessions) {
                m_by_key.erase(m_sessions.front().key);
                m_sessions.pop_front();
            }
            found = m_by_key.emplace(key, m_sessions.insert(m_sessions.end(), {key, new_rank(false)})).first;
        }
        session& known = *found->second;
        if (event == session_event::issued) known.rank = new_rank(true);
        m_sessions.splice(m_sessions.end(), m_sessions, found->second);
        m_last_use = now;
        return known.rank;
    }

    /// Returns nothing if it has never had one.
    std::optional<time_point> last_use() const noexcept { return m_last_use; }

private:
    struct session {
        std::uint64_t key;
        std::uint64_t rank;
    };

    /// A rank is fixed, so that all gateways agree whenever they ask. Only the wall clock can be compared between machines.
    static std::uint64_t new_rank(bool is_issued) noexcept {
        constexpr std::uint64_t middle = std::uint64_t{1} << 62;
        const auto since_1970 = std::chrono::duration_cast<std::chrono::microseconds>(std::chrono::system_clock::now().time_since_epoch());
        const auto time = static_cast<std::uint64_t>(since_1970.count());
        return is_issued ? middle + time : middle - time;
    }

    std::list<session> m_sessions;  // in the order of their last use
    std::unordered_map<std::uint64_t, std::list<session>::iterator> m_by_key;
    std::optional<time_point> m_last_use;
};

}  // namespace peerd::relaying
