// One attempt of a trial that runs a command.
#pragma once

#include <covey/tune/program.hpp>

namespace covey::tune::detail {

/// What a worker needs besides its assignment.
struct program_plan {
    program_spec spec;  ///< with an absolute folder
    std::string origin;
    direction goal = minimize;
    bool copies_files = false;  ///< the command runs in its trial's folder, and not in an image
    bool has_script = false;    ///< it names one in the origin by a relative path
    std::uint64_t sources = 0;  ///< `hash_sources` of the origin
    std::string origin_identity{};
    std::string version{};  ///< see `revision`
    std::string study_id{};
    bool is_probe = false;
};

/// Ends as `interrupted` if the study cannot go on: the command cannot be started, its folder cannot be written, or it is unclear which
/// of its values count. If it has returned or was stopped, each line of the outcome's `error` is a warning.
task<outcome> run_program(context& call, assignment what, program_plan plan);

}  // namespace covey::tune::detail
