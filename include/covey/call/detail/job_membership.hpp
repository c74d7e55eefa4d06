// How a peer relates to its job, and to that job's main peer.
#pragma once

#include <covey/core/id.hpp>
#include <covey/mesh/member.hpp>
#include <covey/task/stop.hpp>

#include <atomic>
#include <map>
#include <mutex>

namespace covey::detail {

/// A peer service. Thread-safe.
class job_membership {
public:
    std::atomic<bool> follows_main{false};  ///< the peer ends when its main peer leaves
    std::atomic<bool> was_asked{false};     ///< the main peer has taken care of its actors
    std::atomic<bool> is_over{false};       ///< the job's peers are about to leave
    stop_source closing;                    ///< fires when the peer closes, and not at peer::request_stop

    /// Takes a change of the membership. `is_main`: the member is a main peer of this build.
    void note(peer_id who, member_state state, bool is_main) {
        const std::lock_guard lock(m_mutex);
        if (state == member_state::left) {
            m_mains.erase(who);
        } else if (const auto known = m_mains.find(who); known != m_mains.end()) {
            known->second = state != member_state::dead;
        } else if (is_main && state != member_state::dead) {
            std::erase_if(m_mains, [](const auto& each) { return !each.second; });  // the new one replaces them
            m_mains[who] = m_has_had_main = true;
        }
    }

    /// Returns the job's main peer if it has exactly one. Its side of a partition goes on, so for a peer that follows it, it stays the
    /// main peer while it is missing.
    peer_id main() const {
        const std::lock_guard lock(m_mutex);
        const bool has_one = m_mains.size() == 1 && (m_mains.begin()->second || follows_main);
        return has_one ? m_mains.begin()->first : peer_id{};
    }

    /// Returns true if that main peer was last declared dead.
    bool is_missing(peer_id main) const {
        const std::lock_guard lock(m_mutex);
        const auto known = m_mains.find(main);
        return known != m_mains.end() && !known->second;
    }

    /// Returns true if this peer is about to leave with its job, and so must restart nothing.
    bool has_ended() const {
        const std::lock_guard lock(m_mutex);
        return is_over || (follows_main && m_has_had_main && m_mains.empty());
    }

private:
    mutable std::mutex m_mutex;       // guards the next two
    std::map<peer_id, bool> m_mains;  // whether each is live; without those that have left
    bool m_has_had_main = false;
};

}  // namespace covey::detail
