// Decides which value and which checkpoint a command's trial ends with.
#pragma once

#include <covey/tune/detail/trial_folder.hpp>
#include <covey/tune/program.hpp>

namespace covey::tune::detail {

struct trial_ending {
    std::optional<double> last;  ///< the value that it has returned, or else its last one; none if it was pruned
    bool is_returned = false;
    bool was_stopped = false;  ///< by a signal, so it may have been writing a checkpoint
};

struct trial_result {
    std::optional<double> value{};  ///< of the first objective
    std::string failure{};          ///< why the trial fails
    std::string problem{};          ///< why the study cannot go on, and the remedy
};

/// Links the chosen checkpoint, and deletes those beyond `kept_checkpoints`. Blocks, and throws std::system_error.
trial_result conclude_trial(const trial_folder& folder, const program_spec& spec, direction goal, const trial_ending& ending);
/// Returns the value of the last step of the latest attempt that has any.
std::optional<double> last_value_in(const trial_folder& folder, direction goal);

}  // namespace covey::tune::detail
