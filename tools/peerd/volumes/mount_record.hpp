// What a daemon must know of a mounted volume to save its files after the daemon was killed. The layout is in docs/reference/formats.md.
#pragma once

#include <peerd/volumes/shared_mounts.hpp>

#include <covey/durable/detail/manifest.hpp>

namespace peerd {

namespace volumes = covey::durable::detail;

/// Folders of the workspace are relative to it.
struct mount_facts {
    std::string job, volume;
    std::string folder;     ///< the one of the volume that is mounted; empty: all
    std::string workspace;  ///< its name
    std::string path;       ///< where the files are
    std::string layer;      ///< as in cached_tree, as is the next; both are empty for a volume without files
    std::string tree;
    std::map<std::string, std::vector<std::string>> overlays;  ///< the layers of all that the job writes to
    mount_privilege privilege = mount_privilege::root;
    std::string boot;                          ///< of the machine
    std::int64_t began_ns = 0;                 ///< since 1970
    std::vector<std::string> temporary_paths;  ///< as for mounted_volume::track
    volumes::volume_writer writer;             ///< it has a token in any case, but a job only if that runs on several daemons
    std::uint64_t version = 0;                 ///< the latest one at the start
    bool may_commit = true;                    ///< false if the files are whole only with those on other daemons
};

/// A file that exists while this does. It is outside the workspace, which the job can change. Not thread-safe. Its functions block.
class mount_record {
public:
    /// Throws std::runtime_error.
    mount_record(std::string path, const mount_facts& facts);
    mount_record(const mount_record&) = delete;
    mount_record& operator=(const mount_record&) = delete;
    ~mount_record();

    /// `all`: the commits so far, with this one. After a failure the record is out of date, so the files would be kept, not committed.
    void add_commit(const volumes::file_changes& changes, const volumes::file_changes& all) noexcept;

    struct contents {
        mount_facts facts;
        volumes::file_changes committed;
    };
    /// Throws std::runtime_error.
    static contents read(const std::string& path);

private:
    const std::string m_path;
    covey::byte_buffer m_head;
    std::size_t m_whole_bytes = 0, m_added_bytes = 0;  // when it was last written as a whole, and since then
};

}  // namespace peerd
