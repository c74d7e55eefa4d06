// Who is in the next epoch of a group: a state machine at the peer that the others ask, without calls or clock.
#pragma once

#include <covey/core/id.hpp>

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::detail {

/// Who takes part in an epoch, in the order of ranks.
struct roster {
    std::uint64_t token = 0;  ///< no other epoch of any group has it
    std::uint64_t epoch = 0;
    std::vector<peer_id> members;
};

/// What a peer that wants to take part says of itself.
struct candidate {
    peer_id who;
    std::uint32_t ranks = 0;        ///< how many it wants; 0: those that are left of the epoch before
    std::uint64_t epoch = 0;        ///< the last one that it was in
    std::vector<peer_id> previous;  ///< the others of that, but for those that it knows to be gone
};

/// For one group. A candidate that waits is in it, and no longer: who stops waiting is taken out.
class formation {
public:
    /// Throws errc::bad_argument if others want another number of ranks.
    void add(candidate c);
    void remove(peer_id who) noexcept;
    std::size_t size() const noexcept { return m_all.size(); }
    /// Whether all are there: as many as they want, or everybody of the epoch before who is still a member of the mesh, which
    /// `is_member(peer_id)` knows; then they are taken out. `token`: one that was never used.
    template <class IsMember>
    std::optional<roster> complete(std::uint64_t token, IsMember&& is_member) {
        if (m_all.empty()) return std::nullopt;
        bool comes_again = false;
        for (const candidate& c : m_all) {
            comes_again = comes_again || c.ranks == 0;
            for (const peer_id each : c.previous) {
                if (!has(each) && is_member(each)) return std::nullopt;
            }
        }
        if (!comes_again && m_all.size() != m_all.front().ranks) return std::nullopt;
        return take(token);
    }

private:
    bool has(peer_id who) const noexcept;
    roster take(std::uint64_t token);

    std::vector<candidate> m_all;
};

/// Who is in the last epoch of the groups that have formed again, so that the ranks that were left out form no second one.
class last_rosters {
public:
    void note(const std::string& name, const roster& formed);
    bool has_left_out(const std::string& name, const candidate& c) const;

private:
    static constexpr std::size_t max_groups = 4096;

    std::map<std::string, std::vector<peer_id>> m_members;
    std::deque<std::string> m_oldest_first;
};

/// Whom all ask who want to take part in the group of this name: the same one wherever the same members are known.
peer_id coordinator_of(std::string_view name, const std::vector<peer_id>& members) noexcept;

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/formation.ipp>
#endif
