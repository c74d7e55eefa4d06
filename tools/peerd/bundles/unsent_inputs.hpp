// Files that a command may read here, but that its job does not get. Defined in path_warnings.cpp.
#pragma once

#include <peerd/bundles/scripts.hpp>

namespace peerd {

/// Names on standard error those that a variable or a pattern leads to, and the arguments that are left out as outputs. Blocks.
void report_unsent_inputs(const std::vector<std::string>& argv, const bundle_options& options, const job_outline& job, const bundle& sent);

}  // namespace peerd
