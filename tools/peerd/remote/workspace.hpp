// The private folder in which a job's processes find their program, libraries and files.
#pragma once

#include <peerd/launch/process.hpp>
#include <peerd/remote/bundle.hpp>
#include <peerd/remote/mounts.hpp>

#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace peerd {

class unpacked_image;

/// The daemon's COVEY_APPS_FILE, below its state directory. It has its own folder, so that a mount of that shows each replacement.
inline constexpr const char* app_addresses_file = "/app-addresses/list";

/// The folder is removed with the object. Thread-safe.
class workspace {
public:
    /// `hash` names a bundle or a plain program. Blocks. Throws std::runtime_error, for example if a part has been evicted.
    workspace(program_store& store, const std::string& hash);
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

    std::optional<scratch_directory> m_folder;  // empty for a plain program without added folders
    bool m_is_bundle = false;
    std::string m_file;
    bool m_has_files = false;
    std::unique_ptr<unpacked_image> m_image;
    std::vector<std::string> m_image_environment;
    folder_mounts m_mounts;
    std::vector<std::string> m_wrapper;  // the start of the command line, with an image or mounts
};

}  // namespace peerd
