// Fills in a trial's command, and finds its inputs.
#pragma once

#include <covey/tune/impl/programs/attempt.hpp>

#include <map>
#include <set>

namespace covey::tune::detail {

/// Replaces each `{NAME}` that has a value in the command, unless it follows a dollar sign. Returns the names that did not occur.
std::vector<std::string> fill_placeholders(command& what, const std::map<std::string, std::string>& values);
/// Returns the command of a trial, whose values are in the plan. `inputs` are from `locate_origin`.
command fill_command(const program_plan& plan, const program_extensions& more, const std::vector<std::string>& inputs,
                     std::map<std::string, std::string> values);

/// Returns the path after each `{origin}/` in an argument or a variable, as a pattern of glob(3) if it has placeholders or wildcards.
/// Leaves out what a shell writes to or enters, and the paths that belong to one trial. Blocks.
std::vector<std::string> origin_patterns(const std::string& text);
/// Returns a text that is equal on hosts that share the origin and the study's locked folder, and differs for copies. Blocks.
std::string origin_identity(const program_plan& plan);
/// Adapts the plan's paths to this host, and returns the path of each input. The study's own directory comes first, then the files that
/// were sent, and then, with a warning, what the host has at the origin's path. Blocks.
std::vector<std::string> locate_origin(program_plan& plan, const program_extensions& more, std::set<std::string>& warnings);
/// Returns a remedy if an argument or the end of the output names a path that is in the origin and not in the folder. Blocks.
std::string explain_missing_input(const command& filled, std::string_view output, const std::string& origin, const std::string& folder);

}  // namespace covey::tune::detail
