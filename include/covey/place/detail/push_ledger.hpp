// What a peer believes about the workers of the others, and how it divides a step among them. No I/O.
#pragma once

#include <covey/call/detail/outgoing.hpp>
#include <covey/core/id.hpp>
#include <covey/core/time.hpp>
#include <covey/net/detail/path.hpp>

#include <algorithm>
#include <concepts>
#include <cstdint>
#include <map>
#include <vector>

namespace covey::detail {

/// A worker of another peer counts as free unless it has a call from here. A wrong guess delays a call, and that peer is then avoided for
/// several times the delay. Not thread-safe.
class push_ledger {
public:
    static constexpr duration min_avoidance = std::chrono::milliseconds(1), max_avoidance = std::chrono::seconds(4);
    static constexpr int delay_factor = 8;  ///< wrong guesses take about this part of the time at most

    /// Returns how many of its `workers` may get a call now. `burst` identifies the time since the queue was last empty.
    std::size_t free_workers(peer_id peer, std::size_t workers, std::uint64_t burst, time_point now) const noexcept {
        const auto at = m_peers.find(peer);
        if (at == m_peers.end()) return workers;
        const entry& known = at->second;
        if (known.steals_in == burst || (known.avoidance != duration::zero() && now < std::max(known.avoid_until, m_next_probe))) return 0;
        if (now < known.limited_until) workers = std::min(workers, known.limit);
        return workers - std::min(workers, known.calls);
    }
    bool has_pushed_lately(time_point now) const noexcept { return now < m_pushed_at + recent_time; }
    /// Returns how many calls the peer has from here, if it was pushed one lately; otherwise 0.
    std::size_t recent_calls(peer_id peer, time_point now) const noexcept {
        const auto at = m_peers.find(peer);
        return at != m_peers.end() && now < at->second.pushed_at + recent_time ? at->second.calls : 0;
    }
    /// Returns up to `max` peers without calls whose last one went wrong.
    std::vector<peer_id> avoided(std::size_t max) const {
        std::vector<peer_id> some;
        for (auto each = m_peers.begin(); each != m_peers.end() && some.size() < max; ++each) {
            if (each->second.avoidance != duration::zero() && each->second.calls == 0) some.push_back(each->first);
        }
        return some;
    }
    bool has_asked(peer_id peer) const noexcept {
        const auto at = m_peers.find(peer);
        return at != m_peers.end() && at->second.has_asked;
    }

    /// `ready` of the calls were for free workers.
    void on_pushed(peer_id peer, std::size_t calls, std::size_t ready, time_point now) {
        entry& known = m_peers[peer];
        known.calls += calls;
        known.pushed += ready;
        known.pushed_at = m_pushed_at = now;
        known.has_asked_since = false;
    }
    /// Calls wait for a link to a free peer, which counts as a push for `has_pushed_lately`.
    void on_connecting(time_point now) noexcept { m_pushed_at = now; }
    struct crossing {
        std::size_t workers = 0;  ///< of those that a request calls free
        bool is_news = false;     ///< it is the first request since the push
    };
    /// A steal request has come. Returns for which of its `ready` workers calls may have been pushed since it was sent.
    crossing on_request(peer_id thief, std::size_t ready, time_point now) {
        constexpr duration start_time = std::chrono::milliseconds(1);  // of a call, from its push
        entry& known = m_peers[thief];
        known.has_asked = true;
        const bool is_first = !std::exchange(known.has_asked_since, true);
        return {is_first || now < known.pushed_at + start_time ? std::min(ready, known.pushed) : 0, is_first};
    }
    /// That request is answered. While calls remain, the thief chooses among its jobs and peers by itself, and is pushed nothing.
    void on_stolen(peer_id thief, std::size_t calls, bool has_more, std::uint64_t burst) noexcept {
        entry& known = m_peers.find(thief)->second;
        known.calls += calls;
        if (has_more) known.steals_in = burst;
        if (calls != 0) known.avoidance = {};
    }
    /// The times of a pushed call.
    struct timing {
        duration expected{};  ///< of the function, with the round trip
        duration took{};      ///< from the push to the reply
    };
    /// A call that was assigned to the peer is over. `push` is null if it was stolen.
    void on_end(peer_id peer, const push_state* push, timing times, time_point now) noexcept {
        const auto at = m_peers.find(peer);
        if (at == m_peers.end()) return;
        entry& known = at->second;
        known.calls -= std::min<std::size_t>(known.calls, 1);  // the peer may have been forgotten meanwhile
        if (push == nullptr || push->kind == wire::push_kind::ahead) return;
        known.pushed -= std::min<std::size_t>(known.pushed, 1);
        if (push->was_declined && known.pushed != 0) {  // other work may hold some of its workers
            known.limit = known.pushed;
            known.limited_until = now + limit_time;
            return;
        }
        // If the call before it took as long, the calls have grown. A peer that only had a long one gets calls again when it steals.
        const duration usual = std::max(times.expected, push->was_declined ? duration::zero() : std::exchange(m_last_took, times.took));
        if (push->was_declined || times.took > 4 * usual + slow_margin) {
            avoid(known, times.took, now);
        } else if (now >= known.avoid_until) {
            known.avoidance = {};
        }
    }
    void on_unreachable(peer_id peer, time_point now) {
        entry& known = m_peers[peer];
        known.avoidance = max_avoidance;
        known.avoid_until = now + max_avoidance;
    }
    std::size_t size() const noexcept { return m_peers.size(); }
    /// Forgets the peers that are no members any more.
    template <std::predicate<peer_id> IsMember>
    void keep_only(IsMember is_member) {
        std::erase_if(m_peers, [&is_member](const auto& each) { return !is_member(each.first); });
    }

private:
    static constexpr duration limit_time = std::chrono::milliseconds(250);
    static constexpr duration slow_margin = std::chrono::milliseconds(10);
    static constexpr duration recent_time = std::chrono::milliseconds(20);  // later, its calls may be suspended and its workers idle

    struct entry {
        std::size_t calls = 0;   // assigned to it, and not over
        std::size_t pushed = 0;  // those of them that were pushed to free workers
        time_point pushed_at = time_point::min();
        std::size_t limit = 0;  // the workers that it turned out to have
        time_point limited_until{};
        std::uint64_t steals_in = 0;  // a burst
        duration avoidance{};         // zero: it took the last call
        time_point avoid_until{};
        bool has_asked = false;
        bool has_asked_since = false;  // the last push
    };

    void avoid(entry& known, duration delay, time_point now) noexcept {
        const duration price = std::clamp(delay_factor * delay, min_avoidance, max_avoidance);
        if (now >= known.avoid_until) known.avoidance = std::min(2 * known.avoidance, max_avoidance);  // once for calls pushed together
        known.avoidance = std::max(known.avoidance, price);
        known.avoid_until = now + known.avoidance;
        m_next_probe = std::max(m_next_probe, now + price);
    }

    std::map<peer_id, entry> m_peers;  // bounded by the members
    time_point m_pushed_at = time_point::min();
    duration m_last_took{};     // of the last pushed call that has run
    time_point m_next_probe{};  // of any peer that has declined
};

/// Queued calls that compete for the same workers.
struct push_source {
    std::size_t calls = 0;
    duration mean{};                ///< the expected time of each; positive
    std::size_t local_workers = 0;  ///< that may run them
    std::size_t local_free = 0;     ///< those of them that start one now
    duration next_free{};           ///< how long the others are expected to stay busy

    /// Returns how many would wait here for longer than the `cost` of sending them.
    std::size_t surplus(duration cost) const noexcept {
        const auto rounds = static_cast<std::size_t>((std::max(cost - next_free, duration::zero()) + mean - duration(1)) / mean);
        return calls - std::min(calls, local_free + rounds * local_workers);
    }
    /// Returns how many further calls each free worker of another peer gets at once, if `other_workers` exist. Those of a short step go
    /// out together, because their peer may be computing when a worker wants the next one.
    std::size_t calls_ahead(std::size_t other_workers) const noexcept {
        const std::size_t rounds = (calls + local_workers - local_free) / std::max<std::size_t>(local_workers + other_workers, 1);
        return rounds > 1 && mean * static_cast<std::int64_t>(rounds - 1) <= prefetch_horizon({}) ? rounds - 1 : 0;
    }
};

}  // namespace covey::detail
