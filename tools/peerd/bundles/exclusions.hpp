// A manifest records its --exclude patterns, so that the bundle which replaces it can be checked against them.
#pragma once

#include <peerd/bundles/bundle.hpp>

namespace peerd {

inline constexpr std::string_view exclusion_mark = "--exclude ";

/// Returns the pattern as a line of .gitignore.
std::string rule_of_exclusion(std::string pattern);
/// Adds the patterns to an encoded manifest.
std::string with_exclusions(const std::string& manifest, const std::vector<std::string>& patterns);
/// Returns each pattern of a stored bundle after `exclusion_mark`. Blocks.
std::vector<std::string> read_exclusions(const std::string& path);
/// Warns of the files that are sent because a pattern is not given again. Entries of `before` without the mark do not count. Blocks.
void warn_of_dropped_exclusions(const std::vector<std::string>& before, const bundle_options& options, const bundle& sent);

}  // namespace peerd
