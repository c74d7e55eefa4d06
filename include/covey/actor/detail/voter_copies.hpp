// The state of replicated actors at their voters. No I/O.
//
// The keepers of a name follow the membership, so the two sides of a partition may have none in common. Voters are fixed: a reply waits
// until a majority has the state, and the next holder of the lease reads a majority.
#pragma once

#include <covey/actor/detail/saved_objects.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/error.hpp>
#include <covey/core/time.hpp>

#include <chrono>
#include <compare>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

namespace covey::detail {

/// Orders the states of an actor with voters.
struct state_stamp {
    std::uint64_t token = 0;    ///< of the lease under which it was saved
    std::uint64_t version = 0;  ///< of the name's record

    friend std::strong_ordering operator<=>(const state_stamp&, const state_stamp&) noexcept = default;
};

struct voter_copy {
    std::uint64_t actor = 0;  ///< actor_identity::id
    state_stamp stamp{};
    std::string state{};  ///< these two as in name_record
    saved_objects objects{};
    std::string maker{};  ///< actor_plan::maker
};

/// Not thread-safe. The functions return what they drop, so that its objects can be released without the caller's lock.
class voter_copies {
public:
    /// An actor stores its state again this often, so a much older copy is of one that has ended without saying so.
    static constexpr duration refresh_period = std::chrono::hours(1), max_age = std::chrono::hours(24);

    /// Keeps the copy, unless a later one is here. Throws errc::overloaded.
    voter_copy store(const std::string& name, voter_copy copy, time_point now) {
        const auto is_full = [&] { return m_all.size() >= process_limits::actor_names_max.get() && !m_all.contains(name); };
        if (is_full()) std::erase_if(m_all, [](const auto& each) { return each.second.copy.stamp.version == ended; });
        if (is_full()) throw error(errc::overloaded, "this peer votes for too many actors" + process_limits::actor_names_max.hint());
        entry& known = m_all[name];
        known.stored_at = now;
        if (known.copy.stamp < copy.stamp) std::swap(known.copy, copy);
        return copy;
    }
    /// Returns the copy of the last actor of this name. Its state is empty if there was none, or it has ended.
    voter_copy find(const std::string& name) const {
        const auto at = m_all.find(name);
        return at != m_all.end() ? at->second.copy : voter_copy{};
    }
    /// The actor that ran under this token has ended for good. Its stamp stays, and outranks the copy of a voter that misses this.
    voter_copy erase(const std::string& name, std::uint64_t token, time_point now) {
        const bool has_room = m_all.size() < process_limits::actor_names_max.get();
        const auto at = has_room ? m_all.try_emplace(name, entry{{}, now}).first : m_all.find(name);
        if (at == m_all.end() || at->second.copy.stamp.token > token) return {};
        return std::exchange(at->second.copy, {.stamp = {token, ended}});
    }
    voter_copies expire(time_point now) {
        voter_copies expired;
        if (now < m_next_expiry) return expired;
        m_next_expiry = after(now, refresh_period);
        for (auto next = m_all.begin(); next != m_all.end();) {
            const auto each = next++;
            if (after(each->second.stored_at, max_age) <= now) expired.m_all.insert(m_all.extract(each));
        }
        return expired;
    }

private:
    static constexpr std::uint64_t ended = ~std::uint64_t{0};

    struct entry {
        voter_copy copy;
        time_point stored_at{};
    };

    std::map<std::string, entry> m_all;
    time_point m_next_expiry{};
};

}  // namespace covey::detail
