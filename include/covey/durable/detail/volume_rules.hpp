// What a start sees, and what a commit must contain, for every kind of writer. No I/O: the state is a manifest, its transition is
// `manifest::apply`, and these functions decide from it.
//
// An app's *state* is the files that it has written. A database and its journals are *companions*, and always come from one writer.
#pragma once

#include <covey/durable/detail/manifest.hpp>

#include <functional>

namespace covey::durable::detail {

/// The `job` of a commit that restores a version.
inline constexpr const char* restoring_job = "/restore";
/// Ends the `by` of the commits of a job that has the volume to itself. They count as a change of every app's state.
inline constexpr std::string_view exclusive_suffix = " (exclusive)";

/// Returns the path of a database and those that its journals could have. One of them is `path`.
std::vector<std::string> companions_of(const std::string& path);
/// Returns true if the owner has written that path or a companion.
bool is_state_of(const manifest& latest, const std::string& owner, const std::string& path);

// ---- Starts

struct mount_terms {
    std::string owner;
    std::optional<std::uint64_t> version{};  ///< nothing: the latest
    std::uint64_t since = 0;                 ///< the latest version when that was chosen
    bool is_named = false;                   ///< a person has chosen it for an app
    bool is_writable = true;
    std::string folder{};  ///< the one that is mounted; empty: all
};

/// Returns true if a start sees the latest version. `pinned`: the files of `terms.version`.
bool follows_latest(const manifest& latest, const file_set& pinned, const mount_terms& terms);
/// Returns the files with which a start begins.
file_set view_at_start(const manifest& latest, file_set pinned, const mount_terms& terms);
/// An app's own writes count from the first start with a named version, which records that once its predecessors have ended. @{
bool lacks_first_start(const manifest& latest, const mount_terms& terms);
void record_first_start(manifest& next, const mount_terms& terms, std::uint64_t number);
/// @}

/// Returns true if a version was restored after `seen`. A writer that has not seen that commits nothing more.
bool is_restored_after(const manifest& latest, std::uint64_t seen);
/// Returns true if a job or an upload has changed the app's state after `seen`.
bool is_state_taken_after(const manifest& latest, const std::string& owner, std::uint64_t seen);
/// Returns true if a job that had the volume to itself has changed it after `seen`.
bool is_taken_exclusively_after(const manifest& latest, std::uint64_t seen);
/// Returns the owners that are apps with one replica, and have state at one of these paths.
std::set<std::string> find_state_holders(const manifest& latest, const std::vector<std::string>& paths);

// ---- Commits

/// A writer's files as it has last fetched or committed them.
struct writer_base {
    std::function<const file_entry*(const std::string&)> find;  ///< returns null for an absent one
    std::function<bool(const std::string&)> knows;              ///< false outside its folder, and after a commit that may have arrived
};

/// Returns the files of others that the changes would replace or remove, and that the writer has not seen.
std::vector<std::string> find_replaced_files(const file_set& latest, const file_changes& changes, const writer_base& base);
/// Returns the further paths that a commit must set to what its writer has, so that it leaves no blend of two writers' files. Those are
/// the companions that another has changed. `sole_owner`: if not empty, an app whose whole state goes with such a commit.
std::set<std::string> find_missing_paths(const manifest& latest, const file_changes& changes, const writer_base& base,
                                         const std::string& sole_owner);
/// Returns the app whose writes after `seen` a job's commit must not replace, or an empty text. `contested`: the results of the two
/// functions above. A single file may be replaced, because that blends nothing, unless it is a database.
std::string find_overrun_app(const manifest& latest, const std::vector<std::string>& contested, std::uint64_t seen,
                             const std::function<bool(const std::string&)>& is_database);
/// For an upload, which has no base: returns the journals that it would leave beside a database that it replaces.
std::vector<std::string> find_stale_journals(const file_set& latest, const file_changes& changes);
/// Returns the changes that turn one set into the other.
file_changes changes_between(const file_set& from, const file_set& to);

// ---- For manifest::apply and prunes

/// Records what the commit means for other writers. Call it before the changes are applied.
void note_effects(manifest& next, const file_changes& changes, const volume_writer& writer, std::uint64_t number);

/// An owner mounts `version`, with what it has written after the version `since`.
struct volume_pin {
    std::string owner;
    std::uint64_t version = 0;
    std::uint64_t since = 0;
};
/// Drops what no pin needs. Writes after `known` may be those of an owner that is newer than the pins.
void forget_own_writes(manifest& latest, const std::vector<volume_pin>& pins, std::uint64_t known);

}  // namespace covey::durable::detail
