// One version of a volume. No I/O. The layout is in docs/durable.md.
#pragma once

#include <covey/core/bytes.hpp>

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::durable::detail {

inline constexpr std::size_t chunk_bytes = std::size_t{8} << 20;

struct file_entry {
    bool is_executable = false;
    std::vector<std::string> chunks;  ///< SHA-256 hashes

    friend bool operator==(const file_entry&, const file_entry&) = default;
};

using file_set = std::map<std::string, file_entry>;

/// Returns null if the path is absent.
const file_entry* find_file(const file_set& files, const std::string& path);
/// Returns the paths that one set has and the other lacks or has with other contents.
std::vector<std::string> changed_paths(const file_set& before, const file_set& after);

/// Returns whether the path is relative, has no empty, "." or ".." component, and suits a file system.
bool is_contained(std::string_view path);

struct manifest {
    file_set files;
    /// The jobs that have committed most recently, the oldest first, with their fencing tokens.
    std::vector<std::pair<std::string, std::uint64_t>> writers;

    /// Applies the changes from `base` to `local`. A new file replaces a file or folder that is in its way.
    void merge(const file_set& base, const file_set& local);
    /// Records a writer. Returns false if the job has committed with a higher token.
    bool admit(const std::string& job, std::uint64_t token);

    byte_buffer encode() const;
    /// Throws storage::corrupt or storage::unsupported_version, with `name` in the message.
    static manifest decode(bytes_view stored, const std::string& name);

    /// Returns a delta: a version that holds only the changes since `before`, and the job that was admitted for them.
    byte_buffer encode_delta(const manifest& before, const std::string& job, std::uint64_t token) const;
    static bool is_delta(bytes_view stored) noexcept;
    /// Advances by a delta. Throws as `decode`.
    void apply_delta(bytes_view stored, const std::string& name);
};

}  // namespace covey::durable::detail
