// Reads what git ignores from the disk. Every function blocks, and throws std::runtime_error for rules that cannot be used.
#pragma once

#include <peerd/bundles/ignore_rules.hpp>

#include <filesystem>
#include <map>

namespace peerd {

/// A missing file has no rules.
ignore_rules read_rules(const std::filesystem::path& file);

/// The rules that are no part of a work tree: the user's global ones, and the repository's info/exclude.
class personal_rules {
public:
    /// Reads them once for each work tree. A folder without .git has none. Rules that cannot be used only get a warning.
    const ignore_rules& of(const std::filesystem::path& top);

private:
    std::map<std::filesystem::path, ignore_rules> m_known;
};

/// `project` is the folder that the user has chosen, so rules that ignore all of it do not count. Both are absolute, in real folders.
bool is_ignored_by_git(const std::filesystem::path& file, const std::filesystem::path& project, personal_rules& personal);

}  // namespace peerd
