// Changes the files of a folder that a running program uses.
#pragma once

#include <peerd/volumes/file_copy.hpp>

namespace peerd {

/// Its functions block, follow no link, and throw std::runtime_error.
class folder_update {
public:
    /// `changes` must have the folders around each of its paths. `owner`: of the new files; 0 for this process's user.
    folder_update(covey::util::descriptor folder, volumes::file_changes changes, std::uint32_t owner, bool is_write_protected);
    folder_update(const folder_update&) = delete;
    folder_update& operator=(const folder_update&) = delete;
    ~folder_update();

    const volumes::file_changes& changes() const noexcept { return m_changes; }
    /// Copies the new files from that folder, under temporary names.
    void prepare(const std::string& source);
    /// Gives them their names, which is quick. It calls `on_done` for each path, with its stamp unless it is removed.
    void apply(const std::function<void(const std::string&, std::optional<volumes::file_stamp>)>& on_done);

private:
    void set_attributes(int file, const std::string& path, const volumes::file_entry& entry) const;

    const covey::util::descriptor m_folder;
    const volumes::file_changes m_changes;
    const std::uint32_t m_owner;
    const bool m_is_write_protected;
    std::map<std::string, std::string> m_prepared;  // the temporary name for each path
};

}  // namespace peerd
