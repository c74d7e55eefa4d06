// Keeps a server from writing files that would end with its process.
#pragma once

#include <peerd/bundles/workspace.hpp>

namespace peerd {

/// Makes all that was sent read-only for the program, and the folder of its image in which it starts. `volumes`: their paths, which
/// stay as they are. Call it after workspace::apply. Blocks. Throws std::system_error.
void make_folder_read_only(program& what, const workspace& folder, const std::vector<std::string>& volumes);

}  // namespace peerd
