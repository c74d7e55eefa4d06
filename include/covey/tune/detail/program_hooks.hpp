// What covey-tune needs from a command's study besides the public interface.
#pragma once

#include <covey/tune/program.hpp>

#include <functional>

namespace covey::tune::detail {

/// In a job that covey-tune has launched, this is "1" if the user has chosen files to send, and otherwise "0".
inline constexpr const char* sent_files_variable = "_COVEY_TUNE_SENT";

/// Gets each trial that ends with values. It is called on any thread, and must not block.
using result_observer = std::function<void(const trial_record&)>;

/// The same as `run`. The observer may be empty.
task<results> run_observed(const options& how, const program& what, result_observer observer);

}  // namespace covey::tune::detail
