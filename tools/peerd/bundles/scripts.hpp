// What is sent to the hosts of ranks. An interpreter does not work without the folders around it, so the hosts use their own.
#pragma once

#include <peerd/bundles/bundle.hpp>

namespace peerd {

/// As collect_program. For `python train.py` and for a script with a #! line, it collects the script as a file of the working directory,
/// and a shell script that starts it there. It changes `argv` to match. `environment`: of the job.
bundle collect_rank_program(std::vector<std::string>& argv, bundle_options options, const std::vector<std::string>& environment);

}  // namespace peerd
