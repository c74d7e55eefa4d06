// Fills in a trial's command, and finds its inputs.
#pragma once

#include <covey/tune/impl/programs/attempt.hpp>

#include <map>

namespace covey::tune::detail {

/// Replaces each `{NAME}` that has a value in the command, unless it follows a dollar sign. Returns the names that did not occur.
std::vector<std::string> fill_placeholders(command& what, const std::map<std::string, std::string>& values);
/// Returns the command of a trial, whose values are in the plan. `inputs` are from `locate_origin`.
command fill_command(const program_plan& plan, const std::vector<std::string>& inputs, std::map<std::string, std::string> values);

/// Returns a text that is equal on hosts that share the origin and the study's locked folder, and differs for copies. Blocks.
std::string origin_identity(const program_plan& plan);
/// Adapts the plan's paths to this host, and returns the path of each input. The origin is the study's own directory, the files that were
/// sent, or a directory of the host with the same sources. Throws study_error if the host has other ones. Blocks.
std::vector<std::string> locate_origin(program_plan& plan);

}  // namespace covey::tune::detail
