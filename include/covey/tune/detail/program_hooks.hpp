// What covey-tune needs from a command's study besides the public interface.
#pragma once

#include <covey/tune/program.hpp>

#include <functional>

namespace covey::tune::detail {

/// A peer that has this variable runs in the files that were sent with its job.
inline constexpr const char* sent_files_variable = "_COVEY_TUNE_SENT";

/// Gets each trial that ends with values. It is called on any thread, and must not block.
using result_observer = std::function<void(const trial_record&)>;

/// The same as `run`. The observer may be empty.
task<results> run_observed(const options& how, const program& what, result_observer observer);

}  // namespace covey::tune::detail
