// Recognizes a study whose trials fail for a reason that has nothing to do with their parameters.
#pragma once

#include <covey/tune/detail/study.hpp>

namespace covey::tune::detail {

/// Returns what two failures share if they have the same cause: the first and last line of the error, without numbers and choices.
std::string failure_signature(const trial_record& failed);

/// Makes the failed trials of an earlier run wait again: all of them if the command has changed or no trial has got to its end, and otherwise
/// those that `retry_failed` allows. Returns their numbers. One without a checkpoint loses its reports.
std::vector<std::size_t> reopen_failed(std::vector<stored_trial>& trials, std::uint32_t retry_failed, bool has_new_command);

}  // namespace covey::tune::detail
