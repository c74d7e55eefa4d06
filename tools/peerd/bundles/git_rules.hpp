// Reads what git ignores from the disk. Every function blocks, and throws std::runtime_error for rules that cannot be used.
#pragma once

#include <peerd/bundles/ignore_rules.hpp>

#include <filesystem>

namespace peerd {

/// A missing file has no rules.
ignore_rules read_rules(const std::filesystem::path& file);
/// `project` is the folder that the user has chosen, so rules that ignore all of it do not count. Both are absolute, in real folders.
bool is_ignored_by_git(const std::filesystem::path& file, const std::filesystem::path& project);

}  // namespace peerd
