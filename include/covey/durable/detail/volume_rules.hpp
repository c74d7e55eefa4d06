// Which commits a volume takes, from every kind of writer. No I/O: the state is a manifest, and its transition is `manifest::apply`.
#pragma once

#include <covey/durable/detail/manifest.hpp>

#include <functional>

namespace covey::durable::detail {

/// Returns true if the path is that folder or below it. The empty folder is the whole volume.
bool is_within(std::string_view path, std::string_view folder) noexcept;
inline bool folders_overlap(std::string_view one, std::string_view other) noexcept {
    return is_within(one, other) || is_within(other, one);
}

/// Among a manifest's `writers`, a folder follows this.
inline constexpr std::string_view fence_prefix = "/fence/";

/// Writers of the folder with tokens up to this one were given up as lost.
struct volume_fence {
    std::string folder;
    std::uint64_t token = 0;
};
/// Returns true if a writer with that token may no longer change the path.
bool is_fenced(const manifest& latest, std::string_view path, std::uint64_t token);

/// Returns an entry as a writer has last fetched or committed it, or null.
using base_finder = std::function<const file_entry*(const std::string&)>;

/// Returns the paths that the changes would replace or remove although another writer has changed them. Two may create the same file with
/// the same contents.
std::vector<std::string> find_conflicts(const file_set& latest, const file_changes& changes, const base_finder& base_of);
/// Compares the kind and the contents. Either may be null, and a folder counts as absent.
bool have_same_contents(const file_entry* one, const file_entry* other);

/// Returns the path of a database and those that its journals could have. One of them is `path`.
std::vector<std::string> companions_of(const std::string& path);
/// Returns the changes that turn one set into the other.
file_changes changes_between(const file_set& from, const file_set& to);

}  // namespace covey::durable::detail
