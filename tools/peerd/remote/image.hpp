// Builds a job's image with covey::process, and runs a command inside it with bubblewrap.
#pragma once

#include <peerd/launch/process.hpp>
#include <peerd/remote/bundle.hpp>
#include <peerd/remote/mounts.hpp>

#include <covey/process/detail/image_builder.hpp>

namespace peerd {

using covey::detail::images::held_folder;

/// Builds what --image, --conda and --pip describe, unless `options.built` has it. Shows progress. Blocks. Throws std::runtime_error.
std::shared_ptr<const layered_image> build_image(const bundle_options& options);
/// Unpacks the image in this user's cache. Blocks. Throws std::runtime_error.
held_folder unpack_image(const layered_image& what);
/// Unpacks the layers in a daemon's cache. Blocks. Throws std::runtime_error.
held_folder unpack_image(program_store& store, const std::vector<std::string>& layers);
/// Returns the path of the image's own program for the first word of a command line, or an empty string. Blocks.
std::string program_in_image(const layered_image& what, const std::string& name);

/// Where a program in an image sees its workspace.
inline const std::string workspace_in_image = covey::detail::images::spare_mount_point;

/// Runs programs in an unpacked root file system.
class image_launcher {
public:
    /// `environment`: of the image. Adds folders to `workspace`. Blocks. Throws std::runtime_error.
    image_launcher(const std::string& root, std::vector<std::string> environment, const std::string& workspace,
                   const folder_mounts& mounts);

    /// Makes `what` run `file` in `directory`, which are paths inside. `options`: further ones of bubblewrap.
    void wrap(program& what, const std::string& file, const std::string& directory, const std::vector<std::string>& options) const;

private:
    std::vector<std::string> m_command;
    std::vector<std::string> m_environment;
    bool m_has_driver = false;
};

/// Returns the value that these changes give a variable.
std::string value_after(const std::vector<std::string>& changes, const std::string& name, std::string value = "");
/// Puts folders first in a list such as PATH, which `changes` may set already.
void prepend_folders(std::vector<std::string>& changes, const std::string& name, const std::string& folders);

/// Returns the path of a blob. Throws std::runtime_error if it is not in the store.
std::string require_blob(program_store& store, const std::string& hash);

}  // namespace peerd
