// How much of a volume's history the daemons keep.
#pragma once

#include <peerd/jobs/volume_mounts.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <optional>
#include <string>

namespace peerd {

inline constexpr const char* expiry_records = "volume-expiry/";

/// A version stays if either field asks for it. Sent in calls.
struct volume_retention {
    std::uint64_t keep = 1;   ///< the number of the latest ones
    std::uint64_t age_s = 0;  ///< those that were the latest within this time
};

/// On a daemon.
covey::task<std::optional<volume_retention>> read_retention(std::string name);
/// On a daemon, for the volume of a job's results. If it `expires`, it is deleted after `lifetime_of_results`, unless it is not new and
/// has been kept.
covey::task<void> set_expiry(std::string name, bool expires, bool is_new);

/// A remote function that needs the deploy role, or is limited to a user's own volumes. If `sets`, it replaces the retention with
/// `wanted`, ends its expiry, and applies it. Returns the one that the volume now has.
covey::task<std::optional<volume_retention>> retain_volume(covey::context& ctx, std::string name, std::optional<volume_retention> wanted,
                                                           bool sets);

}  // namespace peerd
