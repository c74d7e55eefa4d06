// Receives of point-to-point messages.
#pragma once

#include <covey/group/detail/request.hpp>
#include <covey/task/task.hpp>

#include <cstddef>

namespace covey::detail {

class group_state;

/// Posts a receive from `request.partner` at once. The task waits for the message; if it is stopped before that is there, it takes
/// nothing and the group stays intact. The transfer itself is not stopped.
task<void> receive_message(group_state& group, group_request request);
/// The same from any rank, which it returns.
task<std::size_t> receive_any_message(group_state& group, group_request request);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/receive.ipp>
#endif
