// Resources that are held on a peer for later use: by actors, streams, one-way calls, gangs and teams.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/service.hpp>

#include <optional>

namespace covey::detail {

/// Reserves on a given peer. Returns nothing if it is gone or, without `waits`, has too little free. `entry`: the function that it is for.
task<std::optional<held_place>> hold_place_at(peer_id where, quantities what, const function_entry& entry, priority rank, bool waits);

/// See call_scheduler::reserve. The request waits in the pending queue like a call. Await it as control work.
task<held_place> reserve_anywhere(call_service& service, const resource_request& request, const function_entry& entry,
                                  const call_terms& terms);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/place/impl/reservations.ipp>
#endif
