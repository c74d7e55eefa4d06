// Which daemon's storage has a volume, and who uses it. A volume in a default storage has a record that names its daemon, so that it is
// never taken for a new one while that daemon is away.
#pragma once

#include <peerd/common/callers.hpp>
#include <peerd/records/records.hpp>

#include <covey/call/context.hpp>
#include <covey/durable/detail/volume_prune.hpp>
#include <covey/task/task.hpp>

#include <string>
#include <vector>

namespace peerd {

class record_store;

/// What one daemon says of its storage, and of one volume in it. Sent in calls.
struct storage_site {
    daemon_id daemon = 0;
    std::string name;
    std::string location;  ///< its --storage; empty: the default
    std::string failure;   ///< why the rest is unknown
    bool has_storage = false;
    bool has_volume = false;
    bool is_drained = false;  ///< it is about to stop
};

/// Returns the first daemon that has answered for each storage.
std::vector<storage_site> distinct_storages(const std::vector<storage_site>& sites);

/// On a daemon: returns where the volume is. If it is nowhere, `creates` chooses a storage; otherwise the result's daemon is 0. Throws
/// covey::errc::unreachable if it may be on a daemon that is away, and std::runtime_error if several storages have one of that name.
covey::task<storage_site> locate_volume(std::string name, bool creates);
/// The same for the volume of a job's results, which is created here without asking the other daemons. `may_move`: it is also created
/// anew if its daemon is away or is being drained.
covey::task<storage_site> locate_results(std::string name, bool may_move);
/// On a daemon: returns false if such a volume does not exist.
covey::task<bool> may_have_volume(std::string name);
/// On a daemon: throws std::runtime_error if a job, schedule or app uses the volume.
covey::task<void> refuse_volume_users(caller who, std::string name, std::vector<std::string> mounted_by);
/// On a daemon: removes the records of a volume that has been deleted.
covey::task<void> erase_volume_records(std::string name, bool with_home);
/// On a daemon: as find_volume_pins.
covey::task<std::vector<std::uint64_t>> read_volume_pins(record_store* records, std::string name);

// ---- Remote functions. They need the deploy role, or are limited to a user's own and shared volumes.

/// Asks all daemons, the called one first. Also returns those that are away and are known to have volumes.
covey::task<std::vector<storage_site>> survey_storage(covey::context& ctx);
covey::task<storage_site> find_volume(covey::context& ctx, std::string name, bool creates);
/// Throws std::runtime_error if a job, schedule or app uses the volume. `mounted_by`: the jobs that its storage names.
covey::task<void> require_unused_volume(covey::context& ctx, std::string name, std::vector<std::string> mounted_by);
/// Returns the versions that jobs, schedules and the builds of apps mount.
covey::task<std::vector<std::uint64_t>> find_volume_pins(covey::context& ctx, std::string name);
/// Removes the record of a volume if it names that daemon; with 0, any daemon. Returns whether it did. Its shares end too.
covey::task<bool> forget_volume(covey::context& ctx, std::string name, daemon_id daemon);

}  // namespace peerd
