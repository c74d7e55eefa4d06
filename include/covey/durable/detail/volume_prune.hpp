// Lists the versions of a volume, restores one, and removes those that nobody needs. Arguments must outlive the tasks.
#pragma once

#include <covey/durable/detail/volume_rules.hpp>
#include <covey/durable/detail/volume_store.hpp>

namespace covey::durable::detail {

/// Returns up to `limit` versions that were not pruned, from `first` backwards. The volume must be refreshed.
task<std::vector<std::pair<std::uint64_t, version_note>>> read_history(const volume_store* volume, std::uint64_t first, std::size_t limit);

/// Returns true if the last commit that has changed each of the paths was `by` that author. The volume must be refreshed.
task<bool> are_last_changed_by(const volume_store* volume, std::set<std::string> paths, std::string by);

/// Commits a version with exactly the files of an earlier one. Returns the number of paths that this changes.
task<std::size_t> restore_version(volume_store* volume, std::uint64_t number);

struct prune_result {
    std::uint64_t versions = 0, chunks = 0;  ///< that were removed
    std::uint64_t kept_versions = 0;
};

/// Of the versions that have changed files, returns the latest `keep`, and all that were the latest at `since_ms` or later. The volume
/// must be refreshed.
task<std::vector<std::uint64_t>> latest_real_versions(const volume_store* volume, std::uint64_t keep, std::int64_t since_ms);

/// Keeps those of `latest_real_versions`, and the pinned ones. It is safe beside commits and other prunes, and
/// can be interrupted. Unless `only` is null, it keeps all versions that are not in it too.
task<prune_result> prune_volume(volume_store* volume, std::uint64_t keep, const std::function<std::vector<std::uint64_t>()>* find_pins,
                                const std::set<std::uint64_t>* only = nullptr, std::int64_t since_ms = INT64_MAX);

}  // namespace covey::durable::detail
