// A program with its libraries, files and image: collected on one machine and cached on others by content hash.
#pragma once

#include <peerd/bundles/program_store.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::detail::images {
struct layered_image;
}

namespace peerd {

using covey::detail::images::layered_image;

/// As the first word of a command line, it stands for the image's entry point.
inline constexpr const char* entry_point_word = "(entry point)";

/// Where a host may have the command's program among the files that it needs, so that it runs there in place of the copy.
struct program_place {
    std::string path{};           ///< absolute on the host, or relative to the job's files; empty: nowhere
    std::string hash{};           ///< of the program. Unless it is also the bundle's `program`, that is a starter_script
    bool is_any_version = false;  ///< the host's program of that name is preferred even if it differs
    std::string environment{};    ///< the active virtual or conda environment's folder of programs
};

struct bundle_options {
    std::vector<std::string> files;      ///< "SOURCE" or "SOURCE=DESTINATION"
    std::string working_directory;       ///< its contents become the job's working directory
    std::string host_directory;          ///< the job starts in this folder of its hosts instead
    std::vector<std::string> libraries;  ///< those that the program loads with dlopen
    std::string image;                   ///< as for covey::image::from
    bool no_libraries = false;
    std::string conda;  ///< an environment file
    std::string pip;    ///< a requirements file, pyproject.toml, uv.lock or script
    bool rebuilds = false;
    std::shared_ptr<const layered_image> built;  ///< what those describe, if it has been built already
    std::vector<std::string> excluded;           ///< from `working_directory`, folders of `files`, and `named`, as lines of .gitignore
    /// The script that the command line names.
    struct script_file {
        std::string source;
        std::string destination;  ///< other files with that name are preferred; empty: it goes among the libraries
    } script;
    std::vector<std::string> named;      ///< the arguments that name files of this machine or of `working_directory`
    std::string executable;              ///< the path of the program that the command line names
    std::string executable_destination;  ///< of that, if it is a script that is sent among the files
    std::size_t image_words = 0;         ///< so many words of the command line are its image's entry point or default arguments
    program_place installed;             ///< of that; it does not count if the job's files have it

    std::vector<std::string> pip_choices;  ///< for the project in `pip`, such as --extra=NAME
    std::string key_file{};                ///< a gateway's private key, which no folder sends; it need not exist

    bool has_image() const { return !image.empty() || !conda.empty() || !pip.empty(); }
};

/// The stored description of a bundle. It is a blob itself, whose hash identifies the bundle.
struct bundle_manifest {
    static constexpr unsigned version = 4;
    static constexpr std::string_view magic{"\0covey-bundle\n", 14};
    static constexpr std::size_t max_bytes = std::size_t{32} << 20;

    struct library {
        std::string name;
        std::string blob;
        bool is_fallback = false;  ///< the host's own copy is preferred
    };
    /// Small files share a blob.
    struct file {
        std::string path;  ///< relative to the working directory
        std::string blob;  ///< empty for a directory
        std::uint64_t offset = 0;
        std::uint64_t bytes = 0;
        bool is_executable = false;
        std::optional<std::uint32_t> mode{};
        std::optional<std::int64_t> modified_ns{};
        std::string link{};  ///< its target; a link has no blob
    };

    std::string name;     ///< of the program's file
    std::string program;  ///< its blob; empty if there is a `command`
    std::vector<library> libraries;
    std::vector<file> files;
    std::vector<std::string> layers;       ///< tar archives, lowest first
    std::vector<std::string> environment;  ///< of the image, "NAME=value"
    std::string command;                   ///< the path of a program of the image
    std::string directory;                 ///< of the image, in which that starts if the job has no files
    bool has_base = true;                  ///< false: the layers only add packages to the host's system
    /// Files that arguments name, apart from `files`. `path` is that argument. One with a `link` is that entry of `files`.
    std::vector<file> named;
    program_place place;
    std::string host_directory;  ///< not empty: the job starts in this folder of its host

    std::string encode() const;
    /// Throws std::runtime_error for a damaged or newer manifest, and for a path that leaves the job's folder.
    static bundle_manifest decode(std::string_view bytes);
    /// Returns each hash once.
    std::vector<std::string> blobs() const;
};

struct bundle {
    struct blob {
        std::string hash;
        std::uint64_t bytes = 0;
        std::string path;  ///< empty: `data` has the content
        std::string data;
        std::shared_ptr<scratch_directory> folder{};  ///< owns `path` if that is temporary
    };

    std::string hash;                            ///< of the manifest, or of a program that needs nothing else
    std::string program;                         ///< the hash of the program alone
    std::string contents;                        ///< a hash of all but the times of its files
    std::vector<std::string> names;              ///< of the files and arguments that it has, sorted
    std::vector<blob> blobs;                     ///< the one named by `hash` is last
    std::shared_ptr<const layered_image> image;  ///< keeps the files of the layers

    /// Returns the hashes of all other blobs, for job_spec::blobs.
    std::vector<std::string> parts() const;
};

/// Reads and hashes everything that `program`, a path, needs. Blocks. Throws std::runtime_error.
bundle collect_bundle(const std::string& program, const bundle_options& options);
/// The same for a program of the image, at the path `command`.
bundle collect_image_bundle(const std::string& command, const bundle_options& options);
/// The same for the text of a starter_script.
bundle collect_starter_bundle(const std::string& text, const bundle_options& options);

/// Returns nothing if the file is a plain program. Throws as `decode`.
std::optional<bundle_manifest> read_manifest(const std::string& path);

/// Returns true for a non-empty relative path without ".", ".." or empty components.
bool is_contained_path(std::string_view path);

}  // namespace peerd
