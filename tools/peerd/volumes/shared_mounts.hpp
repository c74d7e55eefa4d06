// A mount namespace in which a job's processes find cached files, and the folders that they write together with other jobs.
#pragma once

#include <peerd/launch/process.hpp>

namespace peerd {

/// A folder of another job's workspace.
struct joined_folder {
    std::shared_ptr<const mount_namespace> within;  ///< null: this process's
    std::string path;
    std::shared_ptr<const descriptor> opened;  ///< what the path must lead to, because a job can replace it
};

struct shared_mounts {
    /// What is written goes to the folder itself, where the daemon finds it.
    std::map<std::string, std::vector<std::string>> overlays;  ///< the layers below each folder
    std::map<std::string, std::string> read_only;              ///< the source of each folder
    std::map<std::string, joined_folder> joined;
    std::string second_path;  ///< not empty: a folder at which `top` appears too, with all its mounts

    bool is_empty() const noexcept { return overlays.empty() && read_only.empty() && joined.empty() && second_path.empty(); }
};

enum class mount_privilege : bool {
    user,  ///< in the one user namespace of this process, where a folder of a layer cannot be renamed
    root,
};

/// Compares two descriptors. It is safe after fork.
bool is_same_file(int one, int other) noexcept;

/// All folders are below `top`, which also gets the overlays' own files. Returns null if the kernel, the file system or the daemon's
/// rights do not allow it. Blocks.
std::shared_ptr<const mount_namespace> make_mount_namespace(const std::string& top, const shared_mounts& mounts, mount_privilege how);

}  // namespace peerd
