// `peerd names`: the actors with names, and where they are.
#pragma once

#include <peerd/daemon/mesh.hpp>

namespace peerd {

void add_names(command_line& line);

/// Prints a line for each. Says on standard error who did not answer. Exit code 0. Throws covey::error when there is no mesh.
int run_names(const mesh_options& options);

}  // namespace peerd
