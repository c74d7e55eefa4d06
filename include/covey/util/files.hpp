// Local files. Every function blocks.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/detail/descriptor.hpp>

namespace covey::util {

/// Owns a file descriptor, or -1, and closes it. Move-only; has `get()`, `release()`, `reset()` and a conversion to bool.
using descriptor = covey::detail::descriptor;

/// Reads until `to` is full or the file ends, at `offset` unless that is negative. Returns the count, or -1 and sets errno.
[[nodiscard]] std::int64_t read_all(int fd, std::span<std::byte> to, std::int64_t offset = -1) noexcept;
/// Writes all bytes, at `offset` unless that is negative. Returns false and sets errno on failure, perhaps after writing some.
[[nodiscard]] bool write_all(int fd, bytes_view bytes, std::int64_t offset = -1) noexcept;
/// Makes a file's contents or a folder's entries durable, if its file system can. Returns false and sets errno on failure. @{
[[nodiscard]] bool sync_file(int fd) noexcept;
[[nodiscard]] bool sync_path(const std::string& path) noexcept;
/// @}

/// How a replacement is written.
struct replace_options {
    unsigned mode = 0666;  ///< the permissions, less the umask
    /// The temporary file is TARGET.tmp, which the next writer removes after a crash. Otherwise it is TARGET.RANDOM.part.
    bool single_writer = false;
};

/// New contents for a file. Readers see the old contents or the new, also after a crash, and the new ones are durable when commit()
/// returns. Destruction without a commit removes the temporary file. Every operation throws std::system_error.
class replacement {
public:
    /// Creates the temporary file beside the target.
    explicit replacement(std::string target, replace_options options = {});
    replacement(replacement&& other) noexcept
        : m_target(std::move(other.m_target)), m_temporary(std::exchange(other.m_temporary, {})), m_file(std::move(other.m_file)) {}
    ~replacement();

    /// Returns the descriptor of the temporary file.
    int get() const noexcept { return m_file.get(); }
    /// Appends bytes. After a failure, commit() fails too.
    replacement& write(std::string_view bytes);
    /// Synchronizes the file, renames it, and synchronizes the folder if that is readable. The last step can fail on its own.
    void commit();

private:
    void require(bool has_worked, const char* verb);

    std::string m_target, m_temporary;
    descriptor m_file;
};

}  // namespace covey::util

#ifndef COVEY_COMPILED
#include <covey/util/impl/files.ipp>
#endif
