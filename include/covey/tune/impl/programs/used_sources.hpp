// Finds the code and the configuration that a command uses, so that a study notices their changes.
#pragma once

#include <covey/tune/program.hpp>

namespace covey::tune::detail {

/// Returns a hash of the source and configuration files that the command names, of those that they name in turn, and of its input
/// data. It is empty if there are none, and does not depend on where the project is. Blocks.
std::string hash_used_sources(const program_spec& spec, const program_extensions& more);

}  // namespace covey::tune::detail
