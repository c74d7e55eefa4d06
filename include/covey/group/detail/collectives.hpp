// Runs the operations of a group.
#pragma once

#include <covey/group/detail/operation.hpp>
#include <covey/group/detail/request.hpp>
#include <covey/task/task.hpp>

namespace covey::detail {

class group_state;
struct place_in_line;

/// Plans this rank's part of an operation and carries it out. Throws errc::bad_argument for buffers of the wrong size and for ranks
/// that are at different operations, errc::group_broken, and what the reduction throws.
task<void> perform(group_state& group, place_in_line place, group_request request);
/// Ends once all ranks have begun it. `of` must be equal on all ranks.
task<void> all_arrive(group_state& group, place_in_line place, operation of);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/collectives.ipp>
#endif
