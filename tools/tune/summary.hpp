// What covey-tune prints at its end.
#pragma once

#include <tune/best_checkpoint.hpp>

namespace covey_tune {

/// These need a complete trial. @{
std::string summary_text(const settings& study, const covey::tune::results& found, const std::optional<best_checkpoint>& best);
std::string summary_json(const settings& study, const covey::tune::results& found, const std::optional<best_checkpoint>& best);
/// @}
std::string error_json(const std::string& message);

}  // namespace covey_tune
