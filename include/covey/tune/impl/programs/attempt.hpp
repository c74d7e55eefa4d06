// One attempt of a trial that runs a command.
#pragma once

#include <covey/tune/program.hpp>

#include <map>

namespace covey::tune::detail {

/// What a worker needs besides its assignment.
struct program_plan {
    program_spec spec;  ///< with an absolute folder
    std::string origin;
    direction goal = minimize;
    std::string study_id{};
    bool is_probe = false;
};

/// Replaces each `{NAME}` that has a value in the command, unless it follows a dollar sign. Returns the names that did not occur.
std::vector<std::string> fill_placeholders(command& what, const std::map<std::string, std::string>& values);

/// Ends as `interrupted` if the command cannot be started or its folder cannot be written, which is not the trial's fault.
task<outcome> run_program(context& call, assignment what, program_plan plan);

}  // namespace covey::tune::detail
