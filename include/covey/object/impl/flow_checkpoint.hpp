// Copies of dataflow results that outlast the peer which has computed them.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/object/detail/flow_value.hpp>
#include <covey/object/detail/object_state.hpp>

#include <cstdint>
#include <vector>

namespace covey::detail {

/// Returns a new object of this peer with the same value.
inline task<any_object> copy_for_checkpoint(any_object from, unsigned replicas) {
    const std::shared_ptr<const content> all = co_await get_content(from.state);
    std::shared_ptr<object_state> copy = co_await put_bytes(see(*all), all->inner);
    co_await replicate(copy, replicas, false);
    co_return any_object{std::move(copy)};
}

/// Returns the results in a form that survives the loss of a peer. A small one moves here, since the graph ends with this peer anyway. A
/// large one gets a replica, so that no peer has to store the whole graph's state. Throws what reading and replicating throw.
inline task<std::vector<flow_value>> make_checkpoint(std::vector<flow_value> results) {
    constexpr std::uint64_t max_moved_bytes = 1 << 20;
    const peer_id self = calls_of(co_await get_context()).self();
    for (flow_value& each : results) {
        if (each.is != flow_value::kind::object) continue;
        any_object& stored = each.objects.at(0);
        const peer_id owner = stored.state->id().owner;
        if (owner == self) continue;
        if (stored.state->bytes() <= max_moved_bytes) {
            stored = co_await copy_for_checkpoint(stored, 0);
        } else {
            stored = co_await remote(on(owner), control_fn<copy_for_checkpoint>(), stored, 1U);
        }
    }
    co_return results;
}

}  // namespace covey::detail
