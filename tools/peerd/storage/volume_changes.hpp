// What commands need of the daemons to change a volume that jobs and apps may be writing.
#pragma once

#include <peerd/volumes/attachment_records.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

namespace peerd {

enum class hold_action : std::uint8_t { renew, look, release };

/// Sent in calls.
struct hold_answer {
    volume_hold hold;
    std::vector<covey::durable::detail::volume_fence> fences;  ///< once it is granted: to be committed first
};

enum class addition : std::uint8_t {
    unattached,  ///< no folder concerns the files
    committed,
    replaces,  ///< nothing has changed, because the command must have the folder to itself
};

/// On a daemon.
covey::task<std::vector<lost_writers>> read_lost_writers(std::string name);

// ---- Remote functions. They need the deploy role, or are limited to the volumes that a user may write.

/// Asks for a hold, or asks how it stands. `id`: a random number. It ends after 30 s without `renew`.
covey::task<hold_answer> hold_volume(covey::context& ctx, std::uint64_t id, volume_hold wanted, hold_action what);

/// Adds files through the folder that is attached. `delta`: as manifest::encode_delta returns it, with chunks that are stored. With an
/// empty one, all folders of the volume get what others have committed.
covey::task<addition> add_to_volume(covey::context& ctx, std::string name, std::string delta);

}  // namespace peerd
