// Paths within a trial's folder, with wildcards and a step.
#pragma once

#include <cstdint>
#include <filesystem>
#include <string>
#include <vector>

namespace covey::tune::detail {

struct matched_file {
    std::filesystem::path path;  ///< relative to the folder
    std::int64_t step = 0;
};

/// How a path relates to a pattern.
enum class path_match : std::uint8_t { none, ancestor, whole };

/// Returns `ancestor` if the path is a folder in which there may be matches.
path_match match_path(const std::filesystem::path& pattern, const std::filesystem::path& path);
/// Returns true if the text has `{step}`, `{step+1}` or `{step-1}`, which stand for the digits of that number.
bool has_step_marker(std::string_view text) noexcept;
/// Returns the files and folders that match, by path. `*` stands for any part of a name, and does not lead through a link. Blocks.
std::vector<matched_file> match_files(const std::filesystem::path& folder, const std::filesystem::path& pattern);
/// Returns a number that changes when the file, or anything in the folder, is written. Blocks.
std::int64_t last_change_of(const std::filesystem::path& path);

}  // namespace covey::tune::detail
