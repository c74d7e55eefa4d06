// The scheduler of a peer: decides where and when calls without a target run. See place/README.md.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/demand.hpp>
#include <covey/call/service.hpp>
#include <covey/place/statistics.hpp>
#include <covey/place/work_finder.hpp>

#include <memory>

namespace covey {

namespace detail {
class peer_scheduler;
}

namespace place {

/// A service of each peer. Thread-safe.
class placement final {
public:
    /// `calls` must outlive it.
    explicit placement(call_service& calls);
    placement(const placement&) = delete;
    placement& operator=(const placement&) = delete;
    ~placement();

    /// The peer has started, and checks whether other members are busy.
    void begin();
    /// The peer is about to leave: it steals no more, and waits for the calls that it has stolen.
    task<void> hand_over();
    /// A member has joined or gone.
    void on_members_changed();
    /// Returns the counters since this peer started.
    placement_statistics statistics() const noexcept;

    /// For a call that is suspended while another process computes for it. While the sum of the changes is n, this peer starts and steals
    /// calls without a target as if n workers were busy. Its threads stay free for actors. `call` is the context of that call.
    void occupy_workers(int change, const task_context& call) noexcept;

    /// Returns the demand of the calls that are queued here.
    std::vector<demand> queued_demand() const;

    /// Returns the counters of the peer that this runs on.
    static task<placement_statistics> tell_statistics();

    /// How long a steal request may take before the next peer is asked as well, beyond two round trips.
    static constexpr duration patience = std::chrono::milliseconds(5);
    static constexpr duration look_interval = std::chrono::milliseconds(200);  ///< between a new peer's checks for busy members

private:
    std::unique_ptr<covey::detail::peer_scheduler> m_scheduler;
};

}  // namespace place

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/place/impl/deadlock.ipp>
#include <covey/place/impl/invitations.ipp>
#include <covey/place/impl/placement.ipp>
#include <covey/place/impl/quarantine.ipp>
#include <covey/place/impl/work_pusher.ipp>
#include <covey/place/impl/work_stealer.ipp>
#endif
