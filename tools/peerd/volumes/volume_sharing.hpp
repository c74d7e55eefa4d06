// Puts fetched volumes into a workspace: by mounts where those behave as a disk does, and otherwise as copies.
#pragma once

#include <peerd/bundles/workspace.hpp>
#include <peerd/volumes/mounted_volume.hpp>
#include <peerd/volumes/shared_mounts.hpp>

namespace peerd {

struct placed_volumes {
    std::shared_ptr<const mount_namespace> mounts;  ///< in which the processes must run; may be null
    descriptor top;                                 ///< without that, the workspace
    shared_mounts plan;                             ///< of `mounts`
    mount_privilege privilege = mount_privilege::root;
    std::vector<std::shared_ptr<const cached_tree>> trees;  ///< that `mounts` may show

    /// Returns the workspace as the processes see it. It prefers this process's own mount, from which files can be linked elsewhere.
    int top_as_seen() const noexcept { return (has_own_view() ? mounts->top : top).get(); }
    bool has_own_view() const noexcept { return !plan.overlays.empty() || !plan.read_only.empty(); }
};

/// Returns the path at which the workspace can appear in every start on every machine, or an empty text. Blocks.
std::string find_stable_path(const workspace& in, std::span<const volume_mount> mounts);

struct placement_request {
    std::vector<std::pair<mounted_volume*, std::string>> fetched;  ///< each with what `add_folder` has returned
    std::map<std::string, joined_folder> joined;                   ///< by the same
    std::uint32_t other_user = 0;                                  ///< as in launch_options
    std::string stable_path;                                       ///< may be empty
    bool needs_namespace = false;                                  ///< even without mounts, for the sake of its user namespace
    mounted_volume::logger log;
};

/// The result must outlive the volumes' commits.
covey::task<placed_volumes> place_volumes(const placement_request* request, const workspace* in, tree_cache* cache);

}  // namespace peerd
