// Puts fetched volumes into a workspace: by mounts where those behave as a disk does, and otherwise as copies.
#pragma once

#include <peerd/bundles/workspace.hpp>
#include <peerd/storage/mounted_volume.hpp>

#include <list>

namespace peerd {

struct placed_volumes {
    std::shared_ptr<const mount_namespace> mounts;  ///< in which the processes must run; may be null
    descriptor top;                                 ///< without that, the workspace

    /// Returns the workspace as the processes see it.
    int top_as_seen() const noexcept { return (mounts ? mounts->top : top).get(); }
};

/// `folders`: what `add_folder` has returned for each. `other_user`: as in launch_options. The result must outlive the volumes' commits.
covey::task<placed_volumes> place_volumes(std::list<mounted_volume>* all, std::vector<std::string> folders, const workspace* in,
                                          tree_cache* cache, std::uint32_t other_user, mounted_volume::logger log);

}  // namespace peerd
