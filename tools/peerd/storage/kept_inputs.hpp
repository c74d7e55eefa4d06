// Finds the inputs that a build loses when it follows the latest version of a volume in place of the one that it keeps.
#pragma once

#include <covey/durable/detail/volume_rules.hpp>

namespace peerd {

/// Returns a file of `pinned` that is not the app's state, and of which its next start gets other contents; or an empty text. The paths of
/// `ignored` do not count.
std::string find_lost_input(const covey::durable::detail::manifest& latest, const covey::durable::detail::file_set& pinned,
                            const covey::durable::detail::mount_terms& terms, const covey::durable::detail::file_changes& ignored);
std::string describe_lost_input(const std::string& app, std::uint64_t version, const std::string& path);

}  // namespace peerd
