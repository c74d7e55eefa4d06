// The control calls that schedulers make to each other.
#pragma once

#include <covey/call/context.hpp>
#include <covey/place/detail/call_list.hpp>
#include <covey/place/detail/deadlock.hpp>
#include <covey/place/work_finder.hpp>

#include <string>

namespace covey::detail {

/// Tells an eligible peer about a call_group.
struct invitation {
    std::uint64_t group = 0;
    std::string needs;           ///< encoded quantities
    std::uint32_t function = 0;  ///< its index, for diagnostics
    priority rank = priority::normal;
    bool is_nested = false;
};

/// The caller has capacity, and is sent the calls before the reply.
place::answer steal_calls(context& ctx, steal_request request);
/// Peer `where` has unconstrained calls of that job for so many workers.
void announce_calls(context& ctx, peer_id where, std::uint32_t workers, std::uint64_t job);
/// The caller has constrained calls that this peer may run. Returns false if this peer will not steal them.
bool invite_to_steal(context& ctx, const invitation& what);
/// Returns who holds and awaits resources on this peer.
resource_waits report_resource_waits();
/// The caller has a call that must run alone; see quarantine::grant.
stream<std::uint64_t> hold_this_worker(context& ctx);

}  // namespace covey::detail
