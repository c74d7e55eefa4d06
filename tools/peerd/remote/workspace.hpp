// The private folder in which a job's processes find their program, libraries and files.
#pragma once

#include <peerd/launch/process.hpp>
#include <peerd/remote/bundle.hpp>
#include <peerd/remote/mounts.hpp>

#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace covey::detail::images {
struct held_folder;
}

namespace peerd {

class image_launcher;

/// The daemon's COVEY_APPS_FILE, below its state directory. It has its own folder, so that a mount of that shows each replacement.
inline constexpr const char* app_addresses_file = "/app-addresses/list";

/// The folder is removed with the object. Thread-safe.
class workspace {
public:
    /// `hash` names a bundle or a plain program. Blocks. Throws std::runtime_error, for example if a part has been evicted.
    workspace(program_store& store, const std::string& hash);
    /// For the processes of `peerd run` on its own machine, which use the original files. `file` is the absolute path of the program, and
    /// `options.built` is the image. Blocks. Throws std::runtime_error.
    workspace(const std::string& file, bool is_in_image, const bundle_options& options);
    ~workspace();
    workspace(const workspace&) = delete;
    workspace& operator=(const workspace&) = delete;

    /// Returns a new folder that the processes see at `path`, which is absolute or below their working directory. Call it before `apply`,
    /// on one thread. Blocks. Throws std::runtime_error.
    std::string add_folder(program_store& store, const std::string& path);

    /// Sets the file, directory and library path, and wraps the command for an image. Call it once `argv` and `environment` are complete.
    void apply(program& what) const;

private:
    void apply_on_host(program& what) const;
    void fill(program_store& store, const bundle_manifest& manifest);
    void show_program(const bundle_options& options);
    void use_image(const covey::detail::images::held_folder& root, bool has_base);
    /// Prepares the wrapper for the image and the mounts.
    void update_wrapper();

    std::optional<scratch_directory> m_folder;  // empty for a plain program without added folders
    std::string m_file;                         // as the processes see it
    std::string m_libraries;                    // the folder of a bundle's libraries
    bool m_has_files = false;
    folder_mounts m_mounts;
    std::vector<std::string> m_wrapper;  // the start of the command line, with mounts on the host's system

    std::string m_root;  // of an image with a base
    std::shared_ptr<const void> m_image_hold;
    std::vector<std::string> m_image_environment;
    std::string m_image_directory;
    std::vector<std::string> m_originals;  // options of bubblewrap that show local files
    std::unique_ptr<image_launcher> m_image;
};

}  // namespace peerd
