// Reads the trials' folders of releases until 0.6, which have covey's records inside and stay where they are. Each function blocks.
#pragma once

#include <covey/tune/detail/study_folder.hpp>

namespace covey::tune::detail {

/// Returns such a folder of this trial, or else the copy of its checkpoint.
std::optional<std::filesystem::path> find_earlier_folder(const std::filesystem::path& root, const std::string& id, std::size_t trial);
/// Returns the lines of its history, if it was interrupted with these parameters and this version of the command.
std::optional<std::string> read_earlier_history(const std::filesystem::path& folder, const std::string& id, const std::string& parameters,
                                                const std::string& version);
std::optional<saved_model> read_earlier_model(const std::filesystem::path& folder);

}  // namespace covey::tune::detail
