// A mount namespace in which a job's processes share cached files with others, and still see only their own writes.
#pragma once

#include <peerd/launch/process.hpp>

namespace peerd {

struct shared_mounts {
    /// What is written goes to the folder itself, where the daemon finds it.
    std::map<std::string, std::vector<std::string>> overlays;  ///< the layers below each folder
    std::map<std::string, std::string> read_only;              ///< the source of each folder
    std::string second_path;                                   ///< not empty: a folder at which `top` appears too, with all its mounts
};

enum class mount_privilege : bool {
    user,  ///< in a user namespace, where a folder of a layer cannot be renamed
    root,
};

/// All folders are below `top`, which also gets the overlays' own files. Returns null if the kernel, the file system or the daemon's
/// rights do not allow it. Blocks.
std::shared_ptr<const mount_namespace> make_mount_namespace(const std::string& top, const shared_mounts& mounts, mount_privilege how);

}  // namespace peerd
