// What the end of a job asks of the actor module, which programs without actors do not link.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

namespace covey {
class call_service;
}

namespace covey::detail {

/// What the peer that ends a job asks of each of its peers.
struct shutdown_step {
    bool has_survivors = false;   ///< some peers outlive the job, so restartable actors continue there and are left alone
    bool discards = false;        ///< the time is up: drop the messages that have not begun
    bool is_last = false;         ///< the peers are about to leave, so they restart nothing any more
    std::string stop_class{};     ///< run `on_stop` of the actors of this class; empty: of none
    std::int64_t stop_since = 0;  ///< but not of those that were created before this time
};

/// The state of the actors of one or several peers.
struct shutdown_report {
    bool was_active = false;       ///< a one-way message was sent or begun since the last report
    std::uint64_t running = 0;     ///< actors in a method
    std::uint64_t starting = 0;    ///< actors with a name that have no instance yet
    std::uint64_t stopping = 0;    ///< actors that wait for `on_stop` or run it
    std::uint64_t unstopped = 0;   ///< actors whose `on_stop` was not asked for yet
    std::uint64_t queued = 0;      ///< one-way messages from these peers that have not finished
    std::uint64_t early = 0;       ///< those of them that were accepted before the first step
    std::uint64_t dropped = 0;     ///< messages that were dropped since the first step
    std::uint64_t failed = 0;      ///< calls of `on_stop` that have thrown during the job
    std::int64_t newest_time = 0;  ///< when the newest of the unstopped actors was created
    std::string newest_class{};    ///< and its class

    /// If this holds for one report of every peer, no message is left anywhere.
    bool is_quiet() const noexcept { return !was_active && running == 0 && starting == 0 && stopping == 0 && queued == 0; }
    void add(const shutdown_report& other) {
        was_active = was_active || other.was_active;
        running += other.running;
        starting += other.starting;
        stopping += other.stopping;
        unstopped += other.unstopped;
        queued += other.queued;
        early += other.early;
        dropped += other.dropped;
        failed += other.failed;
        if (other.newest_time <= newest_time) return;
        newest_time = other.newest_time;
        newest_class = other.newest_class;
    }
};

/// Applies a step to the actors of a peer. Null in a program without actors.
inline constinit std::atomic<shutdown_report (*)(call_service&, const shutdown_step&)> actor_shutdown{nullptr};

/// False in a program that never calls `tell` or `broadcast`. If that has no actors either, its end asks no peer.
inline constinit std::atomic<bool> has_one_way_calls{false};
/// Code that makes one-way calls uses this, which sets that before `main`.
template <class F>
inline const bool announces_one_way_calls = !has_one_way_calls.exchange(true);

}  // namespace covey::detail
