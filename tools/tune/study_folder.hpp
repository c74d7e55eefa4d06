// Keeps the files of studies apart that use one folder in turn.
#pragma once

#include <string>

namespace covey_tune {

/// Moves the trials, the report and the best checkpoint of each other study to `FOLDER/study-ID`, and those of this study back from there.
/// With `is_shared`, the link `FOLDER.studies/ID` follows this study's files from now on. The caller holds the folder's lock. Blocks.
void claim_folder(const std::string& folder, const std::string& id, bool is_shared);
/// Returns a path to the study's files, which is its link if it has one. Blocks.
std::string lasting_folder(const std::string& folder, const std::string& id);

}  // namespace covey_tune
