// Reads and writes the records of apps.
#pragma once

#include <peerd/apps/stored_formats.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// The records under one name.
struct app_entry {
    std::optional<app_definition> current;
    std::optional<app_rollout> rollout;
    std::uint64_t current_version = 0;  ///< of the records
    std::uint64_t rollout_version = 0;
    std::string damage;  ///< why they cannot be read

    /// Returns what the app is rolling to, or null.
    const app_definition* next() const noexcept { return rollout && rollout->failure.empty() ? &rollout->app : nullptr; }
    /// Returns `current` and `next`, as far as they exist.
    std::vector<const app_definition*> definitions() const;
};
using app_catalog = std::map<std::string, app_entry>;

/// Takes the entries of `known` whose records are unchanged, and ignores records of other kinds.
app_catalog decode_catalog(const record_map& records, app_catalog known = {});
/// Throws if the records cannot be read.
covey::task<app_entry> read_app(record_store& records, std::string name);
/// Replaces the records that `entry` was read from by its contents, and pins their files. False: they have changed, or the outcome is
/// unknown.
covey::task<bool> write_app(record_store& records, std::string name, const app_entry& entry);
/// Returns false if there were no records.
covey::task<bool> erase_app(record_store& records, const std::string& name);

/// The daemons of a restored cluster have new ids. Makes the one that starts from this backup the gateway of every app, at the address
/// of its first one, and drops unfinished rollouts. Throws std::runtime_error.
void move_gateways_to_backup(const std::string& directory);

std::vector<std::string> files_of(const app_build& build);

}  // namespace peerd
