// What is sent for a command line. An interpreter does not work without the folders around it, so the hosts use their own.
#pragma once

#include <peerd/bundles/bundle.hpp>

namespace peerd {

struct job_outline {
    std::vector<std::string> environment;
    bool has_ranks = false;              ///< their script is always a file of the working directory
    std::vector<std::string> volumes{};  ///< their paths
};

/// As collect_program. For `python train.py` and for a script with a #! line, it also collects the script, and if needed a starter_script
/// in place of the interpreter. It changes `argv` to match.
bundle collect_command_line(std::vector<std::string>& argv, bundle_options options, const job_outline& job);

}  // namespace peerd
