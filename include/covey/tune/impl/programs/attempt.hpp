// One attempt of a trial that runs a command.
#pragma once

#include <covey/tune/program.hpp>

namespace covey::tune::detail {

/// This variable of a plan's command has the version of its code. Earlier releases share the plan's type, so it cannot be a field.
inline constexpr const char* version_variable = "_COVEY_TUNE_VERSION";
/// This one has the `origin_identity` that the study's peer sees.
inline constexpr const char* origin_variable = "_COVEY_TUNE_ORIGIN";

/// What a worker needs besides its assignment.
struct program_plan {
    program_spec spec;  ///< with an absolute folder
    std::string origin;
    direction goal = minimize;
    std::string study_id{};
    bool is_probe = false;
};

/// Ends as `interrupted` if the command cannot be started or its folder cannot be written, which is not the trial's fault. If it has
/// returned or was stopped, each line of the outcome's `error` is a warning.
task<outcome> run_program_with_rules(context& call, assignment what, program_plan plan, program_extensions more, metric_rules rules);
/// The same without rules, which builds of release 0.5 also have.
task<outcome> run_extended_program(context& call, assignment what, program_plan plan, program_extensions more);
/// The same without extensions, which builds of release 0.4 also have.
task<outcome> run_program(context& call, assignment what, program_plan plan);

}  // namespace covey::tune::detail
