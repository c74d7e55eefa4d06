// The local folder of a volume. All functions block, none follows a symbolic link, and failures throw storage::storage_error.
#pragma once

#include <covey/durable/detail/manifest.hpp>
#include <covey/util/files.hpp>

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <string>

struct stat;

namespace covey::durable::detail {

/// Size, modification time, change time and inode.
using file_stamp = std::array<std::int64_t, 4>;
using file_stamps = std::map<std::string, file_stamp>;

struct local_file {
    file_entry entry;  ///< without pieces
    file_stamp stamp{};

    std::uint64_t size() const noexcept { return static_cast<std::uint64_t>(stamp[0]); }
};
/// Of a file or folder.
local_file describe_file(const struct stat& status);

struct folder_listing {
    std::map<std::string, local_file> files;
    std::map<std::string, std::string> left_out;  ///< why a volume cannot hold these. What is below them is unknown
    std::set<std::string> simplified;             ///< these lose their setuid, setgid or sticky bit
    std::set<std::string> skipped;
    bool is_whole = true;  ///< false: something has vanished meanwhile

    /// Returns true if it says that the path does not exist.
    bool lacks(const std::string& path) const;
};
/// `wants` may be empty. It returns false for a path that is to be skipped, with all below it.
folder_listing list_folder(int folder, const std::function<bool(const std::string&)>& wants = {});

/// Returns a descriptor that is only good for finding names in that folder.
util::descriptor open_folder(const std::string& path);
/// Opens a contained path below a folder. Returns no descriptor on failure, and sets errno.
util::descriptor open_below(int folder, const std::string& path, int flags);
/// Opens the folder that has such a path.
util::descriptor open_parent(int folder, const std::string& path);
/// Returns the name of a path in that folder.
inline const char* name_in_parent(const std::string& path) noexcept { return path.c_str() + (path.rfind('/') + 1); }
/// Returns a path that leads to an open file, also in another mount namespace.
std::string path_of_descriptor(int file);
/// Returns the first position from `from` on that is not in a hole, or the maximum if there is none.
std::uint64_t find_data(int file, std::uint64_t from);
/// Waits until another write would give the file another stamp.
void wait_for_next_tick(const file_stamp& stamp);

/// Throws for errno.
[[noreturn]] void throw_file_error(const char* verb, const std::string& path);

}  // namespace covey::durable::detail
