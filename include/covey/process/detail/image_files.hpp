// Hashes and folders, for the caches of images and of peerd's programs. Every function blocks.
#pragma once

#include <covey/util/files.hpp>

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include <sys/stat.h>

namespace covey::detail::images {

using words = std::vector<std::string>;

/// SHA-256 of bytes that come in pieces.
class hasher {
public:
    hasher();
    ~hasher();
    hasher(hasher&&) noexcept;
    hasher& operator=(hasher&&) = delete;

    void add(std::string_view bytes);
    /// Adds the length as well, so that different lists have different hashes.
    void add_field(std::string_view bytes);
    /// Returns 64 hex digits. Call it once.
    std::string finish();

private:
    struct state;
    std::unique_ptr<state> m_state;
};

std::string hash_of_fields(const words& fields);
/// Throws std::system_error.
std::string hash_of_file(const std::string& path);
/// As hash_of_file, but reads a file only if it has changed since this user last asked.
std::string remembered_hash(const std::string& path);
/// Returns true for 64 lowercase hex digits.
bool is_hash(std::string_view text);

/// Returns $XDG_CACHE_HOME/covey or ~/.cache/covey, or an empty string if neither variable is set.
std::string user_cache_directory();
/// Creates the folder if it is missing. Returns true if it belongs to this user, and nobody else may enter it.
bool make_private_directory(const std::string& path);
/// Creates the folder and its parents. Throws std::system_error.
void make_directories(const std::string& path);

/// Returns the type bits of st_mode, or 0 if there is no such file. @{
unsigned type_of(const std::string& path);
unsigned type_of_target(const std::string& path);
/// @}
/// Returns the target of a link, or an empty string.
std::string link_target(const std::string& path);
std::string parent_of(const std::string& path);
/// Returns the absolute path without "." and "..", and without a final slash.
std::string absolute_path(const std::string& path);
/// Returns the sorted names in a folder. Throws std::system_error.
words names_in(const std::string& directory);
/// Returns the start of a file. Throws std::system_error.
std::string read_text(const std::string& path, std::size_t max_bytes);
/// Creates or replaces a file, whatever the umask. Throws std::system_error.
void write_text(const std::string& path, std::string_view text, unsigned mode = 0644);

/// Visits `path` and what is below it in a fixed order, and follows no link. `visit` returns false to skip a folder's contents.
void walk(const std::string& path, const std::function<bool(const std::string&, const struct stat&)>& visit);
/// Follows links as a process whose root is `root` would, and returns the path inside it. The path need not exist.
std::string resolve_in(const std::string& root, const std::string& path);

/// Removes a tree without following links, even if its directories are read-only.
void remove_tree(const std::string& path);
/// Opens a folder and locks it with flock. Returns no descriptor if either fails.
util::descriptor lock_directory(const std::string& path, int how);

/// A new directory in `parent` that is removed with the object. Those of dead processes are removed when the next one is made.
class scratch_directory {
public:
    /// Throws std::system_error.
    explicit scratch_directory(const std::string& parent);
    ~scratch_directory() { remove_tree(m_path); }
    scratch_directory(const scratch_directory&) = delete;
    scratch_directory& operator=(const scratch_directory&) = delete;

    const std::string& path() const noexcept { return m_path; }
    static void remove_abandoned(const std::string& parent);

private:
    std::string m_path;
    util::descriptor m_lock;
};

}  // namespace covey::detail::images
