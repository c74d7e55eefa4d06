// What the trials of a command's study mean, and which version of the command has run each.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <vector>

namespace covey::tune::detail {

struct stored_study;

/// One version of a study's command.
struct revision {
    /// A hash of the command. That of a Python function's code and data may follow, which studies of release 0.5 lack, and at the end
    /// `+` and `program_context::details`, which a study may lack too.
    std::string command{};
    std::string types{};  ///< the Python values of the choices, in a form that only covey.tune reads
    /// These two are set only if its runs asked for other metrics, or another rule, than the study has.
    std::vector<std::string> metrics{};
    std::string rule{};

    friend bool operator==(const revision&, const revision&) = default;
};

/// Empty for the study of a C++ function, and for one that only releases until 0.5 have run.
struct provenance {
    std::vector<std::string> metrics{};
    std::string rule{};    ///< how values are selected and combined, in words
    std::string folder{};  ///< that of the trials, relative to the directory of the study's file; empty: the default
    std::vector<revision> revisions{};
    std::map<std::size_t, std::size_t> revision_of{};  ///< by trial; the other trials have the last one
};

/// What a run says about its command.
struct run_description {
    revision version{};
    std::vector<std::string> metrics{};
    std::string rule{};
    std::string folder{};
    bool accepts_metrics = false;  ///< earlier values count under these metrics, whatever they were called
};

/// Returns true if both hashes are known, and differ in the part that both have.
bool is_other_command(const std::string& a, const std::string& b) noexcept;
/// Returns true if the hashes are equal, or if `stored` only lacks the details.
bool is_same_version(const std::string& stored, const std::string& present);
/// Returns the names of a trial's values, or nothing if the study has no names.
const std::vector<std::string>& metrics_of_trial(const provenance& history, std::size_t trial);
/// Returns those names in quotes, and how the values were selected and combined.
std::string describe_metrics_of_trial(const provenance& history, std::size_t trial);
/// Makes the run the study's latest, after `reopen_failed`. Returns a warning if trials of another version or of other metrics
/// count, or nothing.
std::string add_run(stored_study& contents, const run_description& run);

}  // namespace covey::tune::detail
