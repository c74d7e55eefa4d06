// The variables by which a launcher describes one peer.
#pragma once

#include <array>

namespace covey::detail {

/// They apply to one process, so whoever starts another from it removes them or sets them again. The variables that all peers of a job
/// share, such as COVEY_CLUSTER, are not among them.
inline constexpr std::array peer_variables{"COVEY_ADVERTISE",       "COVEY_BIND", "COVEY_JOIN",        "COVEY_LAUNCHER_FD",
                                           "COVEY_LEAVE_WHEN_IDLE", "COVEY_NAME", "COVEY_PEERS",       "COVEY_PROXY_FD",
                                           "COVEY_READY_FD",        "COVEY_ROLE", "COVEY_SCALING_FILE"};

}  // namespace covey::detail
