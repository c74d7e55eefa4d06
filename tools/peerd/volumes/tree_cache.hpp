// Keeps versions of volumes on this machine as ordinary folders, which all its jobs share and nobody changes.
#pragma once

#include <peerd/common/disk_space.hpp>

#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/task/async_mutex.hpp>

#include <memory>

namespace peerd {

namespace volumes = covey::durable::detail;

/// It is not evicted while it is held.
struct cached_tree {
    std::string layer;        ///< has the files below their prefix
    std::string folder;       ///< has the files
    volumes::file_set files;  ///< as `complete_files` leaves them
    std::uint64_t bytes = 0;
};

/// Returns a text that changes when the machine restarts.
std::string boot_of_machine();
/// Returns the files of the tree around a `layer`, completed with that time. Blocks. Throws std::runtime_error.
volumes::file_set read_tree_files(const std::string& tree, std::int64_t seconds);
/// Returns about the space that the entry takes on a disk.
std::uint64_t disk_bytes_of(const volumes::file_entry& entry);

/// A new version takes what it can from the volume's last one. Thread-safe.
class tree_cache {
public:
    explicit tree_cache(const std::string& directory);

    /// Returns a tree with those files of the volume `name` below `prefix`, which is a contained path or empty. Concurrent calls build it
    /// once. Throws no_room, and what storage throws.
    covey::task<std::shared_ptr<const cached_tree>> get(const volumes::volume_store* volume, std::string name, volumes::file_set files,
                                                        std::string prefix, volumes::transfer_progress* progress);
    /// Of the trees that nobody holds, it keeps the last one of each volume for a week, in no more space than remains free. Blocks.
    void trim(bool evicts_all = false);
    /// Claims space, and evicts all that it can if that is needed and enough. Blocks. Throws no_room.
    std::unique_ptr<space_claim> claim(const std::string& what, const std::string& path, std::uint64_t bytes);
    /// Returns the size of the largest tree that would fit now. Blocks.
    std::uint64_t room();

private:
    struct build;

    /// Returns the holder of a tree's folder, which is empty unless somebody has loaded it.
    std::shared_ptr<cached_tree> hold(const std::string& path);
    void prepare(build& next, const std::string& name, const std::string& prefix);
    void choose_earlier_tree(build& next);
    void claim_for(build& next, const std::string& name);
    std::vector<std::string> take_evicted(bool evicts_all);

    const std::string m_directory, m_boot;
    std::mutex m_mutex;  // guards the maps, and the renaming of folders
    std::map<std::string, std::weak_ptr<cached_tree>> m_held;
    std::map<std::string, std::weak_ptr<covey::async_mutex>> m_building;  // by volume
};

}  // namespace peerd
