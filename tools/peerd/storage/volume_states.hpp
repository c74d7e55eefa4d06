// What a daemon tells of the volumes of its jobs and replicas.
#pragma once

#include <covey/call/context.hpp>

#include <string>
#include <vector>

namespace peerd {

/// Of one start on one daemon. Sent in calls.
struct volume_state {
    std::string job;
    bool has_ended = false;
    std::string waits_for;           ///< before its processes start
    std::string failure;             ///< of the latest commit
    std::string warning;             ///< the latest one
    std::int64_t commit_age_ms = 0;  ///< since the volumes last had all of its writes
    std::uint64_t pauses = 0;
    std::int64_t paused_us = 0;
};

/// A remote function that needs the deploy role, or is limited to a user's own jobs and apps. Starts that have ended with a failure or
/// warning are listed for an hour.
std::vector<volume_state> tell_volume_states(covey::context& ctx);

}  // namespace peerd
