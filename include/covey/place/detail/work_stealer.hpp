// Drives the work_finder protocol on a peer: sends and answers steal requests and announcements.
#pragma once

#include <covey/call/service.hpp>
#include <covey/place/detail/pending_queue.hpp>
#include <covey/place/detail/work_pusher.hpp>
#include <covey/place/statistics.hpp>
#include <covey/place/work_finder.hpp>

#include <mutex>

namespace covey::detail {

/// Thread-safe. Its mutex is taken before the queue's lock.
class work_stealer {
public:
    work_stealer(call_service& calls, pending_queue& queue, work_pusher& pusher);

    /// As in place::placement. @{
    void begin();
    task<void> drain();
    void on_members_changed() noexcept;
    placement_statistics statistics() const noexcept;
    /// @}

    // ---- as the peer with calls

    place::answer serve(peer_id thief, steal_request request);
    /// Announces the queued calls to peers that are waiting to hear of any. With `sweeps` also to a few others in turn, so that every
    /// idle peer learns of them in the end.
    void announce(bool sweeps) noexcept;

    // ---- as the thief

    void on_announcement(peer_id from, place::work_finder::notice what);
    /// A stolen or pushed call has arrived. Returns false if it was pushed and goes back: this peer is leaving, or is asking for the calls
    /// of another job, whose turn it would take.
    bool on_arrival(const pending_call& call) noexcept;
    /// Asks other peers for unconstrained calls of that job (0: any), because a worker is free for them.
    void search(std::uint64_t job) noexcept { search(job, false); }
    /// Asks the last source for more, if it had more.
    void prefetch() noexcept { search(fair_queue::any_job, true); }
    /// Sends one steal request. Throws as `remote` does.
    task<place::answer> steal_from(peer_id victim, steal_request request);

private:
    void search(std::uint64_t job, bool is_prefetch) noexcept;
    task<void> ask(peer_id victim, std::uint64_t job, std::uint64_t number, bool is_prefetch);
    task<void> send(place::work_finder::message message);
    void maintain();

    // With the mutex held:
    void refresh_members();
    void ask_next() noexcept;
    void end_search() noexcept;
    void send_all(const std::vector<place::work_finder::message>& messages);

    call_service& m_calls;
    pending_queue& m_queue;
    work_pusher& m_pusher;
    std::atomic<bool> m_has_new_members{true};
    std::atomic<std::uint64_t> m_taken{0}, m_requests{0}, m_announcements{0};
    std::atomic<unsigned> m_in_flight{0};  // steal requests

    std::mutex m_mutex;
    place::work_finder m_finder;
    bool m_is_leaving = false;
    bool m_is_prefetching = false;
    int m_startup_checks = 0;
    time_point m_next_check = never;
    std::uint64_t m_last_number = 0;
    std::uint64_t m_current = 0;  // the request whose reply continues the search; 0: there is no search
    time_point m_ask_next_at{};
    std::vector<std::uint64_t> m_deferred;  // jobs to search for afterwards; bounded by job_shares::jobs_max
    std::vector<peer_id> m_announcing;      // peers to which an announcement is in flight
    maintenance_timer& m_timer;
};

}  // namespace covey::detail
