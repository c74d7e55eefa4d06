// bubblewrap's arguments for a root file system.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace covey::detail::processes {

/// Absolute paths, and for each whether a folder is to be mounted there.
using mount_points = std::map<std::string, bool>;

/// Mounts the entries of `root` on bubblewrap's own, empty root with the option `bind`. A folder that lacks one of the mount points is
/// rebuilt entry by entry. No symbolic link remains on the way to a mount point, so an image cannot redirect a mount. Blocks, and throws
/// std::filesystem::filesystem_error.
void bind_entries(std::vector<std::string>& arguments, const std::string& root, const mount_points& points, const char* bind = "--ro-bind");

}  // namespace covey::detail::processes
