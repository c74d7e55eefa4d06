// What is sent for a command line. An interpreter does not work without the folders around it, so the hosts use their own.
#pragma once

#include <peerd/bundles/bundle.hpp>

namespace peerd {

struct job_outline {
    std::vector<std::string>& environment;
    bool has_ranks = false;
    std::vector<std::string> volumes{};  ///< their paths
    std::vector<std::string> outputs{};
};

/// Returns the index of the script in a command line that starts Python or a shell, or 0.
std::size_t find_script(const std::vector<std::string>& argv);
/// If the job has an image or packages, builds them, replaces entry_point_word, and makes a Python of this machine give way to theirs: the
/// command's own, or that of its #! line. Blocks. Throws start_failure if an image lacks the interpreter, and std::runtime_error.
void use_python_of_image(std::vector<std::string>& argv, bundle_options& options);
/// Makes the script's path valid for processes on this machine. Returns the path if their image needs that file added. Blocks.
std::string locate_local_script(std::vector<std::string>& argv, const bundle_options& options, bool has_other_hosts);

/// As collect_program. It also collects the script and the other files that the arguments name, and if needed a starter_script in place
/// of the interpreter. It changes `argv` and the job's environment to match.
bundle collect_command_line(std::vector<std::string>& argv, bundle_options options, const job_outline& job);

}  // namespace peerd
