// Leases: what at most one has at a time, by the word of voters that you name.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

namespace detail {
class lease_claim;
struct resumable_lease;
}  // namespace detail

/// How long a lease is, and how long to wait for it.
struct lease_options {
    /// For getting it; zero: waits as long as it takes.
    time_span deadline{};
    /// It is renewed after a third of that. If its holder dies the next one gets it after about that time. From 100 ms to a minute; it should be long beside
    /// what a call to a voter takes at the worst.
    duration length = std::chrono::seconds(5);
};

namespace detail {
/// Sorts the voters. Throws errc::bad_argument, see hold_lease.
void check_lease(const std::string& name, std::vector<peer_id>& voters, const lease_options& options);
}  // namespace detail

/// What hold_lease() gives. While it is there it renews itself in the background.
///
/// **What is promised**
/// - At most one has a lease at any moment, as long as the clocks of voters and holders run at rates that differ by less than 1%, and
///   all who want it name the same voters. Pauses count (see scheduler::real_now), unless a hypervisor hides them.
/// - Nobody gets it, and who has it loses it, where fewer than half of the voters can be reached.
/// - At most one *effect*: only where the token is checked. `is_held()` is true for the moment in which it is asked; what is sent after that may arrive
///   when another has the lease. So send token() along, and have whoever it is for refuse a lower one than the highest that it has seen.
///
/// Thread-safe but for moving and destroying it. It may outlive its peer, and is not held then.
class lease {
public:
    /// None, which is never held.
    lease() noexcept = default;
    lease(lease&&) noexcept = default;
    lease& operator=(lease&& other) noexcept {
        lease(std::move(other)).swap(*this);
        return *this;
    }
    /// Gives it back in the background, if that was not done.
    ~lease();

    /// The fencing token: higher than those of all who have had this lease before. Stays the same as long as it is held, and after that.
    std::uint64_t token() const noexcept { return m_token; }
    /// Whether this peer has it at this moment. Needs no message, only the clock: it counts from when the last renewal was sent, and a process that was
    /// stopped for too long gets false when it wakes up. Once false, it stays so.
    bool is_held() const;
    /// Completes when it is not held any more: lost, given back, or never had. Throws `stopped`. The task may outlive this object.
    task<void> lost() const;
    /// Gives it back, so that who waits gets it at once; from the beginning of that on it is not held. Completes when a majority of the voters knows, or
    /// after 2 seconds: then it may take its time to run out until another gets it. Throws `stopped`. The task may outlive this object.
    task<void> release();

private:
    friend class detail::lease_claim;
    friend struct detail::resumable_lease;
    explicit lease(std::shared_ptr<detail::lease_claim> claim) noexcept : m_claim(std::move(claim)) {}
    void swap(lease& other) noexcept {
        m_claim.swap(other.m_claim);
        std::swap(m_token, other.m_token);
    }

    std::shared_ptr<detail::lease_claim> m_claim;  // null: none
    std::uint64_t m_token = 0;
};

/// `lease l = co_await hold_lease("leader", voters)`: waits until nobody else has the lease of this name, and has it then. `voters`: an odd number of peers,
/// 1 to 15, the same ones for all who want it, and never those that somebody happens to see at the moment: in a mesh that is cut each side would see itself.
/// Any members will do that run a program with leases, this peer too. They keep it in memory; one that has died does not come back, so name others, all
/// together, before half of them have gone. Among those who wait there is no order.
///
/// Throws errc::bad_argument for other numbers of voters, one that is named twice, a name that is empty or longer than 255 bytes, another length than
/// lease_options allows, and where somebody has the lease by the votes of other voters; errc::timed_out after the deadline, saying who has it;
/// errc::shut_down when this peer closes; errc::no_peer.
task<lease> hold_lease(std::string name, std::span<const peer_id> voters, lease_options options = {});

namespace detail {

/// A lease that survives a pause. If it expires only because of one, it has *lapsed*: is_held() stays true while it is renewed under
/// the same token, which succeeds only if nobody else has had it. Its holder must not act meanwhile.
struct resumable_lease {
    static void enable(const lease& held);
    static bool has_lapsed(const lease& held);
    /// Completes when the lease is valid again, or lost.
    static task<void> settle(const lease* held);
};

}  // namespace detail

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/actor/impl/lease.ipp>
#endif
