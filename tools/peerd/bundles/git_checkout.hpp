// Asks git what it ignores. Every function blocks, and throws std::runtime_error if git is needed and cannot answer.
#pragma once

#include <filesystem>
#include <set>
#include <string>
#include <vector>

namespace peerd {

/// Absolute paths without links in their folders, as all of this file are.
using path_set = std::set<std::filesystem::path>;

/// Returns the top of the checkout that has the folder, or an empty path.
std::filesystem::path find_checkout(std::filesystem::path folder);
/// Returns those of the paths that git ignores. They are all below `top`, which need not be a checkout.
path_set ignored_among(const std::filesystem::path& top, const std::vector<std::string>& paths);
/// Returns all that git ignores below the folder, without the contents of ignored folders and of inner checkouts.
path_set ignored_below(const std::filesystem::path& top, const std::filesystem::path& folder);
/// Returns those of the files that git ignores. Rules that ignore all of `project`, which the user has chosen, do not count.
path_set ignored_files(const path_set& files, const std::filesystem::path& project);

}  // namespace peerd
