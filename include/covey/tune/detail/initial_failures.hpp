// Recognizes a study whose trials fail for a reason that has nothing to do with their parameters.
#pragma once

#include <covey/tune/detail/study.hpp>

namespace covey::tune::detail {

/// Returns what two failures share if they have the same cause: the first and last line of the error, without numbers and choices.
std::string failure_signature(const trial_record& failed);

}  // namespace covey::tune::detail
