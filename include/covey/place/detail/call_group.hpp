// Queued calls that only some peers may run, or that need resources, grouped by what they request.
#pragma once

#include <covey/call/detail/resource_ledger.hpp>
#include <covey/place/detail/call_list.hpp>

#include <list>
#include <map>

namespace covey::detail {

/// Calls with the same request, preferences, priority and job. It exists while it has calls.
struct call_group {
    // Constant once the group is queued.
    std::uint64_t id = 0;  ///< a hash of what its calls have in common; not 0
    resource_request request;
    const function_entry* function = nullptr;  ///< of its first call
    priority rank = priority::normal;
    std::uint64_t job = 0;
    bool is_nested = false;          ///< enclosing calls hold resources
    bool is_invitation = false;      ///< it stands for a group on another peer
    bool suits_self = false;         ///< this peer is eligible
    std::vector<peer_id> preferred;  ///< empty: all eligible peers
    duration preference_time{};      ///< how long a call is left to the preferred peers

    bool prefers(peer_id peer) const noexcept {
        return preferred.empty() || std::find(preferred.begin(), preferred.end(), peer) != preferred.end();
    }
    /// Returns the time from which an eligible peer may take the call.
    time_point open_to(peer_id peer, const pending_call& call) const noexcept {
        return prefers(peer) ? time_point{} : call.queued_at + preference_time;
    }

    // Guarded by the lock of the pending_queue.
    call_list calls;
    unsigned passed = 0;  ///< competing calls that started while this group's request did not fit
    time_point passed_since{};
};

/// Returns the bytes that quantities::take reads.
inline std::string encode_needs(const quantities& needs) {
    byte_buffer bytes;
    needs.append_to(bytes);
    return std::string(as_text(bytes.view()));
}

/// Takes the resources of a call, if it needs any. Returns false if they are not free.
bool try_acquire(resource_ledger& ledger, pending_call& call) noexcept;

/// All groups of a peer. Groups of the same priority take turns. Not thread-safe.
class group_queue {
public:
    group_queue(peer_id self, resource_ledger& ledger, unsigned workers) noexcept
        : m_self(self), m_ledger(&ledger), m_max_passed(std::max(64u, 8 * workers)) {}

    bool empty() const noexcept { return m_order.empty(); }
    const std::list<std::shared_ptr<call_group>>& all() const noexcept { return m_order; }
    /// Returns null if there is no such group.
    std::shared_ptr<call_group> find(std::uint64_t id) const noexcept;

    /// Adds the call to the group with the id of `call.group`. Returns true if that group is new.
    bool push(pending_call& call);
    void remove(pending_call& call) noexcept;

    struct filter {
        priority min_rank = priority::low;  ///< lower priorities are skipped
        bool by_rank = true;                ///< false: the group that has waited longest goes first
        bool with_invitations = true;
    };
    /// Removes a call that can start here, with its resources. Without one, lowers `retry_at` to when waiting alone may change that.
    pending_call* pop(time_point now, filter which, time_point& retry_at) noexcept;

private:
    pending_call* try_start(call_group& group, time_point now, const quantities& free, time_point& retry_at) noexcept;
    /// Holds back competing calls for a while once a large request has been overtaken too often.
    void count_overtaking(const call_group& by, time_point now) noexcept;

    peer_id m_self;
    resource_ledger* m_ledger;
    unsigned m_max_passed;
    std::list<std::shared_ptr<call_group>> m_order;  // least recently served first
    std::map<std::uint64_t, std::list<std::shared_ptr<call_group>>::iterator> m_by_id;
    const call_group* m_starving = nullptr;
    time_point m_hold_until{};
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/place/impl/call_group.ipp>
#endif
