// What covey-tune prints at its end.
#pragma once

#include <tune/checkpoint_collector.hpp>

namespace covey_tune {

/// Where the files of a study are.
struct study_files {
    std::string report;  ///< empty if there is none
    bool has_checkpoints = false;
    checkpoints_by_trial winners{};
    std::string link{};  ///< to the checkpoint of the best trial, if this run has made one
};

/// Throws study_error unless a trial is complete.
std::string summary_text(const study_files& study, const covey::tune::results& found);
/// `has_types` adds what covey.tune has stored about the values of choices.
std::string summary_json(const study_files& study, const covey::tune::results& found, bool has_types);
std::string error_json(const std::string& message);

}  // namespace covey_tune
