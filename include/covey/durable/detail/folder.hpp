// The local folder of a mounted volume. All functions block, and none follows a symbolic link.
#pragma once

#include <covey/durable/detail/manifest.hpp>
#include <covey/storage/backend.hpp>
#include <covey/util/files.hpp>

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

namespace covey::durable::detail {

using open_file = util::descriptor;

/// A new private directory that is removed on destruction. Paths must be contained. Not thread-safe.
class folder {
public:
    explicit folder(const std::string& parent);
    folder(const folder&) = delete;
    folder& operator=(const folder&) = delete;
    ~folder();

    const std::string& path() const noexcept { return m_path; }

    /// Hashes the regular files. Other files are skipped, or if `is_strict`, throw errc::bad_argument.
    file_set scan(bool is_strict);
    storage::bytes read_chunk(const std::string& path, std::size_t index) const;
    /// Removes a file, and the folders that this leaves empty.
    void remove(const std::string& path) const;

    /// A file is downloaded beside the folder, and then moved into it. @{
    open_file begin_download(bool is_executable) const;
    void append(const open_file& download, bytes_view data) const;
    void finish_download(const std::string& path) const;
    /// @}

private:
    using stamp = std::array<std::int64_t, 4>;

    /// Opens the directory that holds `path`.
    open_file open_parent(const std::string& path, bool creates) const;
    open_file open_for_reading(const std::string& path) const;
    file_entry hash_file(const std::string& path);

    std::string m_outer, m_path;
    std::map<std::string, std::pair<stamp, file_entry>> m_hashed;
};

}  // namespace covey::durable::detail
