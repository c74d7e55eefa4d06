// What the trials of a command's study mean, and whether a run may resume a study.
#pragma once

#include <covey/tune/options.hpp>

#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <vector>

namespace covey::tune::detail {

struct stored_study;

/// One version of a study's command.
struct revision {
    std::string command{};  ///< "command:" or "function:", and a hash
    std::string types{};    ///< the Python values of the choices, as JSON
    /// These two are set only if it ran with other metrics than the study has, which format 1 allowed.
    std::vector<std::string> metrics{};
    std::string rule{};

    friend bool operator==(const revision&, const revision&) = default;
};

/// One start of a submitted job. Both are empty outside a job.
struct job_start {
    std::string job{};
    std::string token{};
};

/// The study of a C++ function has only the last two.
struct provenance {
    std::vector<std::string> metrics{};
    std::string rule{};                  ///< how values are selected and combined, in words
    std::vector<std::string> folders{};  ///< those that its runs have used, latest first; relative ones start beside the study's file
    std::vector<revision> revisions{};
    std::map<std::size_t, std::size_t> revision_of{};  ///< by trial; the other trials have the last one
    job_start started_by{};                            ///< of the latest run
    std::string study_id{};
};

/// What a run says about itself.
struct run_description {
    revision version{};
    std::vector<std::string> metrics{};
    std::string rule{};
    std::vector<std::string> folders{};  ///< paths of the same folder
    bool accepts_metrics = false;        ///< earlier values count under these metrics, whatever they were called
    job_start started_by{};
    std::shared_ptr<const std::string> preamble{};  ///< what a command with a dialog reads first
};

/// Returns the names of a trial's values, or nothing if the study has no names.
const std::vector<std::string>& metrics_of_trial(const provenance& history, std::size_t trial);
/// Returns the names of the metrics, or else "value", "value_1" and so on.
std::vector<std::string> objective_names(const provenance& history, std::size_t count);
/// Returns why the run must not continue the study, as the end of a sentence about its file, or nothing.
std::string explain_refusal(const stored_study& found, const options& how, const run_description& run);
/// Makes the run the study's latest. Returns the trials that it has changed, because they start over or may run again.
std::vector<std::size_t> add_run(stored_study& contents, const options& how, const run_description& run);

}  // namespace covey::tune::detail
