// Where the files of a command's study are. docs/reference/formats.md describes the layout.
#pragma once

#include <covey/tune/record.hpp>

#include <filesystem>
#include <optional>
#include <span>
#include <vector>

namespace covey::tune::detail {

/// The checkpoint that a trial's link leads to.
struct saved_model {
    std::string path;  ///< relative to the trial's folder
    double value = 0;
    std::optional<double> result{};  ///< of the attempt that has chosen it
};

inline std::string study_folder_name(const std::string& id) { return "study-" + id; }
inline std::string trial_folder_name(std::size_t trial) { return "trial-" + std::to_string(trial); }
/// Returns the path of one of covey's records of a trial, which lie beside its folder.
inline std::filesystem::path beside(std::filesystem::path folder, const char* suffix) { return folder += suffix; }
/// Returns where a checkpoint of this trial is copied to from another host.
inline std::filesystem::path copy_of(const std::filesystem::path& folder) { return folder.parent_path() / "best.copy" / folder.filename(); }

/// These block. @{

/// Returns the sorted names in a folder, as far as it can be read.
std::vector<std::filesystem::path> names_in(const std::filesystem::path& folder);
/// Turns each trial's stored `folder` into an absolute path. It looks beside the study's file, if there is one, and in `folders`.
void locate_folders(std::span<trial_record> trials, const std::string& study, const std::string& id, std::span<const std::string> folders);
/// Makes a link lead to a target, unless something other than a link has its name. Returns true if it does.
bool set_link(const std::filesystem::path& link, const std::filesystem::path& target);
/// Removes the links in a folder that lead to the best checkpoint of any study, or to the trials and the report of another one.
void remove_links(const std::filesystem::path& folder, const std::string& id);
/// Returns what the latest attempt in a trial's folder has chosen, if that exists.
std::optional<saved_model> read_saved_model(const std::filesystem::path& folder);
/// Records and links it. Throws std::system_error.
void write_saved_model(const std::filesystem::path& folder, const saved_model& chosen);
/// @}

}  // namespace covey::tune::detail
