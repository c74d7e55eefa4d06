// Fills in a trial's command, and finds its inputs.
#pragma once

#include <covey/tune/impl/programs/attempt.hpp>

#include <map>

namespace covey::tune::detail {

/// Replaces each `{NAME}` that has a value in the command, unless it follows a dollar sign. Returns the names that did not occur.
std::vector<std::string> fill_placeholders(command& what, const std::map<std::string, std::string>& values);
/// Returns the command of a trial, whose values are in the plan.
command fill_command(const program_plan& plan, const program_extensions& more, std::map<std::string, std::string> values);

/// Makes the working directory the plan's origin if only that has the inputs, as on a host to which peerd has sent them. Blocks.
void locate_origin(program_plan& plan, const program_extensions& more);
/// Returns a remedy if an argument or the end of the output names a path that is in the origin and not in the folder. Blocks.
std::string explain_missing_input(const command& filled, std::string_view output, const std::string& origin, const std::string& folder);

}  // namespace covey::tune::detail
