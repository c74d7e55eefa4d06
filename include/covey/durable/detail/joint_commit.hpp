// Commits to several volumes, of which a later start finds all or none. Arguments must outlive the tasks.
//
// Each volume gets a blob with its own part before any part is published. A start that finds one part published publishes the others.
#pragma once

#include <covey/durable/detail/volume_store.hpp>

namespace covey::durable::detail {

inline constexpr std::string_view joint_prefix = "joint/";

/// Not thread-safe.
class joint_commits {
public:
    struct part {
        const volume_store* volume;  ///< it must be refreshed
        const file_changes* changes;
    };

    /// Call it when the chunks of all parts are stored, and before the first is published.
    task<void> announce(std::vector<part> parts);
    /// Call it when all are published. That also settles the earlier ones that have failed.
    task<void> finish();

private:
    std::vector<std::pair<storage::store, std::string>> m_announced;
};

/// Publishes what is missing of the commits to these volumes, which must be refreshed. Returns the locations of those in which that is
/// no longer possible.
task<std::vector<std::string>> complete_joint_commits(std::vector<volume_store*> volumes);

}  // namespace covey::durable::detail
