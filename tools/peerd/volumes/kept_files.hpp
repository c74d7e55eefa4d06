// The files of volumes whose last commit has failed. They stay on their daemon for a month.
#pragma once

#include <covey/storage/backend.hpp>

#include <functional>

namespace peerd {

/// These are sent in calls. @{
struct kept_folder {
    std::string id, job, volume;
    std::int64_t time_s = 0;
};
struct kept_entry {
    std::string path;
    std::uint8_t kind = 0;  ///< an entry_kind
    std::uint32_t mode = 0;
    std::int64_t modified_ns = 0;
    std::uint64_t size = 0;
    std::string target;
};
enum class kept_operation : std::uint8_t { list_folders, list_entries, read, remove };
struct kept_reply {
    std::vector<kept_folder> folders;
    std::vector<kept_entry> entries;  ///< a folder comes before what is in it
    covey::storage::bytes data;       ///< up to 8 MiB
};
/// @}

/// Thread-safe. Its functions block, and throw std::runtime_error.
class kept_files {
public:
    explicit kept_files(std::string directory) : m_directory(std::move(directory)) {}

    /// Returns the id of a new folder, which `fill` has filled.
    std::string keep(const std::string& job, const std::string& volume, const std::function<void(const std::string&)>& fill) const;
    /// Returns the oldest first.
    std::vector<kept_folder> list() const;
    /// For a folder that `list` has returned.
    kept_reply apply(kept_operation what, const std::string& id, const std::string& path, std::uint64_t position) const;
    void remove(const std::string& id) const;
    /// Removes those that are too old or too many.
    void trim() const;

private:
    const std::string m_directory;
};

}  // namespace peerd
