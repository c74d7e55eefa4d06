// Root file systems: reading an OCI image layout, unpacking layers, and running a command inside with bubblewrap.
#pragma once

#include <peerd/launch/process.hpp>
#include <peerd/remote/mounts.hpp>
#include <peerd/remote/program_store.hpp>

#include <string>
#include <vector>

namespace peerd {

struct oci_image {
    std::vector<std::string> layers;  ///< hashes of files in blobs/sha256, lowest first
    std::vector<std::string> environment;
};
/// Reads the layout's only image for this machine's architecture. Throws std::runtime_error.
oci_image read_oci_layout(const std::string& directory);

/// Moves an extracted layer onto `root` and applies its whiteouts. Follows no link in either tree.
void merge_layer(const std::string& layer, const std::string& root);

/// A root file system in the cache, which is not evicted while the object lives.
class unpacked_image {
public:
    /// Where a job sees its workspace.
    static constexpr const char* mount_point = "/covey";

    /// Unpacks the layers unless that has been done. Blocks. Throws std::runtime_error.
    unpacked_image(program_store& store, const std::vector<std::string>& layers);

    /// Returns the start of a command line that runs the rest in the image. More options of bubblewrap may follow.
    std::vector<std::string> command(const std::string& workspace, const folder_mounts& mounts) const;

private:
    std::string m_root;
    descriptor m_lock;
};

/// Returns the path of a blob. Throws std::runtime_error if it is not in the store.
std::string require_blob(program_store& store, const std::string& hash);

}  // namespace peerd
