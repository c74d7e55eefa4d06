// Finds options that cannot have an effect.
#pragma once

#include <covey/tune/options.hpp>
#include <covey/tune/record.hpp>

#include <string>

namespace covey::tune::detail {

/// Returns why the scheduler could not have acted on this complete trial, or nothing. A command's last report is its result.
std::string explain_idle_scheduler(const options& how, const trial_record& complete, bool is_command);

}  // namespace covey::tune::detail
