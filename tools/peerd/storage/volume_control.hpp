// What a client can ask of the volumes that a running job or app has on one daemon.
#pragma once

#include <peerd/common/losses.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

#include <map>

namespace peerd {

enum class volume_action : std::uint8_t {
    inspect,
    commit,   ///< while the processes go on
    refresh,  ///< restarts the replicas that lack a version, or have files open for writing
    reload,   ///< restarts all replicas. Each finishes its requests and commits first
    update,   ///< brings the latest versions into the folders of the running processes
};

/// Sent in calls, as is the next.
struct volume_order {
    volume_action action = volume_action::inspect;
    std::string name;
    bool is_app = false;
    std::int64_t max_age_ms = 0;  ///< of the losses to list
};

struct volume_answer {
    std::string failure;                            ///< of a commit that the order has caused or awaited
    std::map<std::string, std::uint64_t> versions;  ///< after `commit`: for each writable volume, one that has the writes
    data_losses losses;
    std::uint32_t running = 0;  ///< starts with volumes whose processes go on
    std::uint32_t ending = 0;   ///< those that are about to make their last commit
};

/// A remote function that needs the deploy role, or is limited to a user's own jobs and apps.
/// It returns when the action is complete.
covey::task<volume_answer> control_volumes(covey::context& ctx, volume_order order);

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
