// Lists the versions of a volume, and removes those that nobody needs. Arguments must outlive the tasks.
#pragma once

#include <covey/durable/detail/volume_store.hpp>

namespace covey::durable::detail {

/// Returns up to `limit` versions that were not pruned, from `first` backwards. The volume must be refreshed.
task<std::vector<std::pair<std::uint64_t, version_note>>> read_history(const volume_store* volume, std::uint64_t first, std::size_t limit);

/// An owner mounts `version`, with what it has written after the version `since`.
struct volume_pin {
    std::string owner;
    std::uint64_t version = 0;
    std::uint64_t since = 0;
};

struct prune_result {
    std::uint64_t versions = 0, chunks = 0;  ///< that were removed
    std::uint64_t kept_versions = 0;
};

/// Keeps the latest `keep` versions, and those of the pins, for which it asks twice. It is safe beside commits and other prunes, and can
/// be interrupted. Unless `only` is null, it keeps all versions that are not in it too.
task<prune_result> prune_volume(volume_store* volume, std::uint64_t keep, const std::function<std::vector<volume_pin>()>* find_pins,
                                const std::set<std::uint64_t>* only = nullptr);

}  // namespace covey::durable::detail
