// Finds what a program has changed in a folder, also while it runs.
#pragma once

#include <peerd/storage/transfer.hpp>

#include <array>
#include <set>

namespace peerd {

/// Not thread-safe. Its functions block, and throw std::system_error. A link to a file in the folder counts as a copy of that file, and
/// no other link is followed.
class folder_tracker {
public:
    /// Size, modification time, change time and inode. All 0: the file must be read again.
    using stamp = std::array<std::int64_t, 4>;
    using stamps = std::map<std::string, stamp>;

    struct changes {
        local_files written;
        stamps present;           ///< all files that the volume should have afterwards
        local_files links;        ///< those of them that are links, with the files that they lead to
        std::string unsupported;  ///< the path of something that a volume cannot hold
    };

    /// Takes the present files as unchanged.
    explicit folder_tracker(std::string folder);

    /// For a folder that nobody writes any more.
    changes final_changes() const;
    /// Copies the changed files into `staging` until the copies match the folder at one moment. A file that is open for writing counts as
    /// unchanged. If the folder never rests, each file is still whole, and none counts as removed.
    changes snapshot(const std::string& staging);
    /// Call it once they are committed.
    void accept(changes& committed) { m_known = std::move(committed.present); }

private:
    struct capture;
    bool list(const std::string& prefix, changes& found) const;
    bool add_link(const std::string& path, changes& found) const;
    std::string source_of(const std::string& path, const changes& found) const;
    bool capture_changed(const changes& listed, const std::string& staging, capture& taken) const;

    std::string m_folder;
    stamps m_known;
    std::set<std::string> m_open;  // at the last snapshot
};

}  // namespace peerd
