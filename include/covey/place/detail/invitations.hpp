// How peers learn of constrained calls. Announcements along lifelines may never reach the few eligible peers, so those are told directly.
#pragma once

#include <covey/place/detail/pending_queue.hpp>
#include <covey/place/detail/work_calls.hpp>
#include <covey/place/detail/work_stealer.hpp>

#include <map>
#include <mutex>

namespace covey::detail {

/// Invites the eligible peers of each local call_group: a few at first, all of them if the calls keep waiting. Invitations are soft state
/// and are renewed every second, which also covers lost links and new members. Thread-safe.
class inviter {
public:
    static constexpr duration renew_after = std::chrono::seconds(1);

    inviter(call_service& calls, pending_queue& queue, work_pusher& pusher);

    /// May be called with the queue locked.
    void on_new_group(const call_group& group) noexcept;

private:
    static constexpr duration min_interval = std::chrono::milliseconds(2), max_interval = std::chrono::milliseconds(250);
    static constexpr duration unreachable_timeout = std::chrono::seconds(2);
    static constexpr std::size_t max_fanout = 64;

    struct invitee {
        time_point next_invitation{};  // never: one is in flight
        time_point failing_since = never;
    };
    struct campaign {
        std::shared_ptr<call_group> group;
        std::map<peer_id, invitee> peers;  // bounded by the members
        time_point began{};
        time_point had_eligible{};
        time_point next_round{};
        duration interval = min_interval;
        std::size_t fanout = 2;
    };

    void maintain();
    /// With the mutex held. Returns false if no peer will ever steal the calls.
    bool run_round(campaign& state, const mesh::view& view, time_point now);
    task<void> invite(std::shared_ptr<call_group> group, peer_id peer);

    call_service& m_calls;
    pending_queue& m_queue;
    work_pusher& m_pusher;
    std::mutex m_mutex;
    std::map<std::uint64_t, campaign> m_campaigns;
    maintenance_timer& m_timer;
};

/// The invitations that this peer has accepted. Each waits in the pending queue like one of the calls that it stands for. When it gets a
/// worker and the resources, it holds them while it steals, so that the stolen calls can start at once. Thread-safe.
class invitation_inbox {
public:
    static constexpr std::size_t max_size = 4096;

    invitation_inbox(call_service& calls, pending_queue& queue, work_stealer& stealer);

    /// Returns false if this peer is leaving or has too many. Throws errc::bad_message.
    bool accept(peer_id from, const invitation& what);
    /// Returns true if the invitation with this local group id is still being renewed.
    bool is_current(std::uint64_t id) const;
    /// Steals short calls ahead if exactly one group waits here and is an invitation. With more, stolen calls would starve the others.
    void prefetch() noexcept;

private:
    static constexpr duration expire_after = std::chrono::seconds(10);

    struct entry {
        explicit entry(stop_token parent) noexcept : stop(parent) {}
        stop_source stop;
        peer_id from;
        std::uint64_t remote_group = 0;
        std::shared_ptr<call_group> group;
        time_point renewed_at{};    // these three are guarded by the mutex
        bool may_prefetch = false;  // its last steal got calls, and none is in flight
        bool is_renewed = false;    // since the last steal request was sent
    };

    task<void> serve(std::shared_ptr<entry> accepted);
    /// Waits for capacity and steals once.
    task<place::answer> steal_once(entry* accepted);
    task<void> steal_ahead(std::shared_ptr<entry> accepted);
    void expire();

    call_service& m_calls;
    pending_queue& m_queue;
    work_stealer& m_stealer;
    mutable std::mutex m_mutex;
    std::map<std::uint64_t, std::shared_ptr<entry>> m_entries;
    maintenance_timer& m_timer;
};

}  // namespace covey::detail
