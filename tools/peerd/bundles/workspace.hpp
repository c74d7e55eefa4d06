// The private folder in which a job's processes find their program, libraries and files.
#pragma once

#include <peerd/bundles/bundle.hpp>
#include <peerd/launch/process.hpp>

#include <chrono>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace covey::detail::images {
struct held_folder;
}

namespace peerd {

/// The daemon's COVEY_APPS_FILE, below its state directory. It has its own folder, so that a mount of that shows each replacement.
inline constexpr const char* app_addresses_file = "/app-addresses/list";

/// Of the files that a job has written without asking for them to be kept.
inline constexpr std::chrono::hours lifetime_of_results{7 * 24};

struct workspace_layout {
    bool is_confined = false;           ///< the processes see the folder where those of an image do
    std::string program_name{};         ///< not empty: a plain program gets this name, because something else will start it
    bool is_reused = false;             ///< for several starts, between which the host's program may change
    bool starts_in_own_folder = false;  ///< even if its image has a working directory
};

/// The folder is removed with the object. Thread-safe.
class workspace {
public:
    /// `hash` names a bundle or a plain program. Blocks. Throws std::runtime_error, for example if a part has been evicted.
    workspace(program_store& store, const std::string& hash, const workspace_layout& layout = {});
    /// For the processes of `peerd run` on its own machine, which use the original files. `file` is the absolute path of the program, and
    /// `options.built` is the image, in which `script` appears at its own path. Blocks. Throws std::runtime_error.
    workspace(const std::string& file, bool is_in_image, const bundle_options& options, const std::string& script = {});
    workspace(const workspace&) = delete;
    workspace& operator=(const workspace&) = delete;

    /// Returns a new folder that the processes see at `path`, which is absolute or below their working directory. Call it before `apply`,
    /// on one thread. Blocks. Throws std::runtime_error.
    std::string add_folder(const std::string& path);
    /// Returns the HOME of processes with these variables, if a folder is added in it. It may be empty. Blocks.
    std::string home(const std::vector<std::string>& environment) const;

    /// The processes will find the folder at this path too, and start there. Call it as `add_folder`.
    void show_at(std::string path) { m_shown_path = std::move(path); }
    /// Returns the folder. Only that of `peerd run` on its own machine may have none.
    const std::string& path() const { return m_folder.value().path(); }
    /// Returns the path of `show_at`, or else `path`, or an empty text if there is no folder.
    std::string shown_path() const { return m_shown_path.empty() && m_folder ? path() : m_shown_path; }
    /// Returns the folder as the processes see it.
    std::string path_as_seen() const { return m_shown_path.empty() ? folder_as_seen() : m_shown_path; }
    /// Returns true if that file or link of the working directory was sent, and has not changed. `moved_to`: its path, if it is
    /// elsewhere now. Blocks.
    bool is_as_sent(const std::string& name, const std::string& moved_to = {}) const;
    /// Returns the folders below `path` with what the processes have written in their working directory. The first is "work". Blocks.
    std::vector<std::string> result_folders() const;
    /// If the processes have written files, moves their working directory to a place where it stays for `lifetime_of_results`, and
    /// returns that. Blocks. Throws std::runtime_error.
    std::string set_aside_results() const;
    /// Returns the warnings for the job's log. Call it after `add_folder`.
    std::vector<std::string> warnings() const;

    /// Adds the program, its libraries, its image and its mounts. Call it once `environment` names the launcher's files. May block.
    void apply(program& what) const;
    /// Returns true if the processes see an image's files in place of the host's.
    bool has_base() const noexcept { return m_image && m_image->has_base; }
    /// Returns true if the processes start in a folder of the host.
    bool is_in_host_folder() const noexcept { return m_is_in_host_folder; }
    /// Returns true if the processes see the folder at the same path in every start.
    bool has_fixed_path() const noexcept { return has_base() || m_is_confined; }

private:
    void fill(program_store& store, const bundle_manifest& manifest);
    void place_program(program_store& store, const bundle_manifest& manifest);
    void place_named_files(program_store& store, const bundle_manifest& manifest);
    void use_named_files(program& what) const;
    bool starts_in_own_folder() const;
    void use_image(const covey::detail::images::held_folder& root, bool has_base, const std::vector<std::string>& variables);
    void open_to_others() const;
    void place_libraries(program_store& store, const bundle_manifest& manifest);
    std::string search_path_for(const std::string& program, const std::string& folder) const;
    std::string folder_as_seen() const;
    void share_launcher_files(program& what) const;

    std::optional<scratch_directory> m_folder;
    std::string m_file;  // as the processes see it, as are the next three
    std::string m_libraries, m_spare_libraries;
    std::string m_directory;
    std::string m_shown_path;  // may be empty
    launching::mount_table m_mounts;
    std::shared_ptr<const launching::image_facts> m_image;
    std::shared_ptr<const void> m_image_hold;
    bool m_is_local = false;
    bool m_is_confined = false;
    bool m_is_reused = false;
    bool m_is_in_host_folder = false;
    std::vector<std::size_t> m_shipped;          // the sorted hashes of their paths and times
    std::map<std::string, std::string> m_named;  // the files of the working directory that arguments stand for
    std::string m_script_place;                  // of the file that the starter is to run in place of its copy
    std::string m_first_folders;                 // for PATH, each with a colon
    // For a reused workspace in which the host's file stands for the program: what it must stay identical to, and the copy.
    std::optional<bundle_manifest> m_sent_program;
    std::string m_sent_file;
    std::vector<std::string> m_warnings;
};

}  // namespace peerd
