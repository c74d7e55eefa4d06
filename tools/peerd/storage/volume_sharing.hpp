// Puts fetched volumes into a workspace: by mounts where those behave as a disk does, and otherwise as copies.
#pragma once

#include <peerd/bundles/workspace.hpp>
#include <peerd/storage/mounted_volume.hpp>
#include <peerd/storage/shared_mounts.hpp>

#include <list>

namespace peerd {

struct placed_volumes {
    std::shared_ptr<const mount_namespace> mounts;  ///< in which the processes must run; may be null
    descriptor top;                                 ///< without that, the workspace
    shared_mounts plan;                             ///< of `mounts`
    mount_privilege privilege = mount_privilege::root;

    /// Returns the workspace as the processes see it. It prefers this process's own mount, from which files can be linked elsewhere.
    int top_as_seen() const noexcept { return (plan.overlays.empty() && plan.read_only.empty() ? top : mounts->top).get(); }
};

/// Returns the path at which the workspace can appear in every start on every machine, or an empty text. Blocks.
std::string find_stable_path(const workspace& in, std::span<const volume_mount> mounts);

/// `folders`: what `add_folder` has returned for each. `other_user`: as in launch_options. `stable_path`: may be empty. The result
/// must outlive the volumes' commits.
covey::task<placed_volumes> place_volumes(std::list<mounted_volume>* all, std::vector<std::string> folders, const workspace* in,
                                          tree_cache* cache, std::uint32_t other_user, std::string stable_path, mounted_volume::logger log);

}  // namespace peerd
