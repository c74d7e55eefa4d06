// One version of a volume. No I/O. The layout is in docs/reference/formats.md.
#pragma once

#include <covey/core/bytes.hpp>

#include <array>
#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::durable::detail {

inline constexpr std::size_t chunk_bytes = std::size_t{8} << 20;

using digest = std::array<std::byte, 32>;

struct chunk_name {
    digest hash{};
    std::uint64_t epoch = 0;  ///< in which it was stored; see volume_store

    friend auto operator<=>(const chunk_name&, const chunk_name&) = default;
};

/// A range of a file. Small ones share a chunk.
struct file_piece {
    /// The size of a file's last piece in the first format: the whole chunk.
    static constexpr std::uint32_t unknown_size = UINT32_MAX;

    chunk_name chunk;
    std::uint32_t offset = 0;
    std::uint32_t size = 0;
    digest contents{};

    friend bool operator==(const file_piece&, const file_piece&) = default;
};

/// Values are stored.
enum class entry_kind : std::uint8_t { file, folder, link };

struct file_time {
    std::int64_t seconds = 0;
    std::uint32_t nanoseconds = 0;

    friend bool operator==(const file_time&, const file_time&) = default;
};

struct file_entry {
    entry_kind kind = entry_kind::file;
    std::uint32_t mode = 0666;
    std::optional<file_time> modified{};  ///< nothing in the first format, whose modes are 0666 and 0777
    std::vector<file_piece> pieces{};
    std::string target{};  ///< of a link

    /// Returns nothing for a file of the first format.
    std::optional<std::uint64_t> size() const;
    /// Compares the kind, and the contents or target. `other` may be null.
    bool has_contents_of(const file_entry* other) const;
    /// Compares all but where the contents are stored.
    bool is_same_as(const file_entry& other) const;
    friend bool operator==(const file_entry&, const file_entry&) = default;
};

/// Only folders have entries below them, but a folder need not have an entry itself.
using file_set = std::map<std::string, file_entry>;
/// Nothing stands for a removal. The empty path is the volume's own folder, of which only the mode is kept.
using file_changes = std::map<std::string, std::optional<file_entry>>;

/// Either may be empty, which stands for a folder itself.
inline std::string path_below(const std::string& folder, const std::string& path) {
    return folder.empty() || path.empty() ? folder + path : folder + "/" + path;
}
/// Returns null if the path is absent.
const file_entry* find_file(const file_set& files, const std::string& path);
/// Returns true if anything is below that path.
bool has_files_below(const file_set& files, const std::string& path);
/// Follows the links in a path. Returns nothing if they leave the volume or form a cycle. The result need not exist.
std::optional<std::string> resolve_links(const file_set& files, const std::string& path);
/// Returns what is below a folder, by relative paths. A link to a file elsewhere in the volume becomes that file.
file_set files_below(const file_set& files, const std::string& folder);
/// Returns true if the target of the link at that relative path is outside the folder in which the path begins.
bool leaves_its_tree(const std::string& path, const file_entry& link);
/// Returns a link below `folder`, by its path there, that leads to a folder elsewhere in the volume; or an empty text.
std::string find_link_to_other_folder(const file_set& files, const std::string& folder);
/// Adds the folders that have no entry. Those, and the files of the first format, get that time, and a mode without `mask`.
void complete_files(file_set& files, std::int64_t seconds, std::uint32_t mask = 022);
/// A new entry replaces what is in its way. Removing a folder leaves what others have added to it.
void apply_change(file_set& files, const std::string& path, const std::optional<file_entry>& entry);

/// Returns whether the path is relative, has no empty, "." or ".." component, and suits a file system.
bool is_contained(std::string_view path);

struct volume_writer {
    std::string job{};
    std::uint64_t token = 0;  ///< 0 is never fenced
    std::string by{};         ///< for the history
};

/// What the history shows. It is empty for a version in an earlier format.
struct version_note {
    std::int64_t time_ms = 0;
    std::string by;
    std::uint64_t changes = 0;
};

/// What one commit has changed.
struct version_delta {
    version_note note;
    volume_writer writer;
    file_changes changes;
};

/// The `job` of a commit that restores a version.
inline constexpr const char* restoring_job = "/restore";

enum class version_kind : std::uint8_t { whole = 1, delta, pruned };

/// Functions that read throw storage::corrupt or storage::unsupported_version, with `name` in the message.
struct manifest {
    file_set files;
    /// The jobs that have committed most recently, the oldest first, with their fencing tokens; and the fences of volume_rules.hpp.
    std::vector<std::pair<std::string, std::uint64_t>> writers;
    std::optional<std::uint32_t> top_mode;  ///< of the volume's own folder, if a commit has set one
    std::uint64_t restored_at = 0;          ///< the latest version that a restore has made
    std::uint64_t epoch = 0;
    version_note note;

    /// Returns false if the job has committed with a higher token.
    bool admits(const std::string& job, std::uint64_t token) const;
    /// The same, and records the writer.
    bool admit(const std::string& job, std::uint64_t token);
    /// Makes this the version `number`.
    void apply(const file_changes& changes, const volume_writer& writer, version_note next_note, std::uint64_t number);
    void add_chunks_to(std::set<chunk_name>& used) const;

    byte_buffer encode() const;
    static byte_buffer encode_delta(const file_changes& changes, const volume_writer& writer, const version_note& note);
    /// Returns what stands in place of a pruned version, so that its number stays taken.
    static byte_buffer encode_pruned();

    static version_kind kind_of(bytes_view stored) noexcept;
    static version_note note_of(bytes_view stored, const std::string& name);
    static manifest decode(bytes_view stored, const std::string& name);
    /// Only for what `encode_delta` has returned.
    static version_delta decode_delta(bytes_view stored, const std::string& name);
    void apply_delta(bytes_view stored, const std::string& name, std::uint64_t number);
};

/// Returns equal bytes for equal sets, which `manifest::decode` reads.
byte_buffer encode_files(const file_set& files);

}  // namespace covey::durable::detail
