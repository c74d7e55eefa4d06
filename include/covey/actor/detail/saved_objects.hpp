// The objects whose handles are in an actor's saved arguments, state and replies.
#pragma once

#include <covey/object/detail/handle.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <vector>

namespace covey::detail {

/// Saved bytes hold no references, so this list is stored and sent with them. Decode the bytes under `reading_handles`.
using saved_objects = std::vector<any_object>;

void add_objects(saved_objects& to, const inner_objects& more);

/// Replicates those of the objects, and of the objects inside them, that would be lost with this peer. Makes fewer copies until there are
/// enough peers, and logs a failure.
task<void> replicate_local_objects(saved_objects all, std::size_t copies);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/saved_objects.ipp>
#endif
