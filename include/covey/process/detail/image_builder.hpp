// Builds images as lists of layers, and unpacks them. peerd builds on one machine and unpacks on others. Every function blocks.
#pragma once

#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/image.hpp>

#include <optional>

namespace covey::detail::images {

using launching::default_path;

struct layer {
    std::string hash;
    std::string path;  ///< of a tar archive, which may be compressed
};

struct layered_image {
    std::vector<layer> layers;  ///< lowest first
    words environment;          ///< without a base, a list of folders has only the additions to the host's
    std::string directory;      ///< to start in; may be empty
    bool has_base = true;
    std::vector<std::shared_ptr<const void>> holds;  ///< keep the layers in the cache
    words entry_point{}, default_arguments{};        ///< ENTRYPOINT and CMD

    words hashes() const;
    /// Returns the hash of the layers and settings.
    std::string digest() const;
    /// Returns an empty string if the variable is not set.
    std::string variable(const std::string& name) const;
    void set_variable(const std::string& name, const std::string& value);
    /// Puts a folder first in a variable such as PATH.
    void prepend(const std::string& name, const std::string& folder);
    /// Returns PATH, or the default for an image with a base.
    std::string search_path() const;
};

/// A folder of the cache, which is not evicted while `hold` lives.
struct held_folder {
    std::string path;
    std::shared_ptr<const void> hold;
};

enum class tool_output : bool { returned, shown };

/// The cache, the limits and the progress of one request.
class build_context {
public:
    /// Creates the cache.
    explicit build_context(prepare_options options, bool needs_entry_point = false);

    /// Returns true if cached results from before entry points were stored must be rebuilt.
    bool needs_entry_point() const noexcept { return m_needs_entry_point; }
    const prepare_options& options() const noexcept { return m_options; }
    const std::string& cache() const noexcept { return m_options.cache_directory; }
    /// Returns the parent of scratch directories.
    std::string scratch() const { return cache() + "/workspaces"; }

    /// Throws if the request was stopped or is late.
    void check(const std::string& operation) const;
    void report(const std::string& line) const;
    /// Runs a program, which ends with this process at the latest. Throws image_error that begins with `failure` and quotes its log.
    std::string run(const words& argv, const std::string& failure, tool_output output = tool_output::returned,
                    const std::string& directory = ".", const words& variables = {}) const;

private:
    prepare_options m_options;
    std::chrono::steady_clock::time_point m_deadline;
    bool m_needs_entry_point;
};

/// Returns the path of a program in this host's PATH. Throws image_error that begins with `failure` and says what to install.
std::string require_tool(const std::string& name, const std::string& failure);

// ---- The cache

/// Waits until nobody else makes the entry `key` of the collection `kind`.
util::descriptor lock_key(const build_context& context, const std::string& kind, const std::string& key);
/// Marks the folder as used, if it exists.
std::optional<held_folder> hold_folder(const std::string& path);
/// Moves a complete folder to `path`, durably, and evicts old ones beside it. Keeps a folder that is there already.
held_folder publish_folder(const build_context& context, const std::string& from, const std::string& path);

/// Makes the result of a step. It puts new layers in `folder`/blobs/sha256, where `folder` is inside a scratch directory.
using layer_maker = std::function<layered_image(const std::string& folder)>;
std::optional<layered_image> find_build(const build_context& context, const std::string& key);
/// Returns the result that is stored for `key`; makes it if there is none, or if `again`. `alias` becomes a second key for it.
layered_image cached_build(const build_context& context, const std::string& key, bool again, const layer_maker& make,
                           const std::string& alias = {});
/// Archives a tree as a layer of `folder`.
layer pack_layer(const build_context& context, const std::string& tree, const std::string& folder);

// ---- Formats

/// Reads the only image for this machine's architecture in an OCI image layout, and checks its digests.
layered_image read_oci_layout(const std::string& directory);
/// Reads an extracted archive of `docker save` before version 25. Returns nothing if it is not one.
std::optional<layered_image> read_docker_archive(const std::string& directory);

// ---- Unpacking

/// Extracts an archive into a new folder.
void extract_archive(const build_context& context, const std::string& archive, const std::string& to);
/// Moves an extracted layer onto `root` and applies its whiteouts. Follows no link in either tree.
void merge_layer(const std::string& from, const std::string& root);
/// Returns the root file system with these layers. `path_of` is called only for the layers that are needed.
held_folder unpack(const build_context& context, const words& hashes, const std::function<std::string(std::size_t)>& path_of);
held_folder unpack(const build_context& context, const layered_image& what);
/// Returns the path at which the image has the program of that name or absolute path, or an empty string.
std::string find_program(const layered_image& what, const std::string& root, const std::string& name);

// ---- Building

/// Adds the names, permissions and contents below `path`, but not what `is_ignored`, which is given paths relative to `top`.
void add_contents(hasher& to, const std::string& top, const std::string& path, const std::function<bool(const std::string&)>& is_ignored);
/// Returns the start of a command line that builds with buildah into the layout "entry" of its working directory.
words buildah_command();
/// `base` is what image::base returns.
layered_image build_base(const build_context& context, const std::string& base);
void add_conda(const build_context& context, layered_image& to, const words& arguments);
/// Returns true for a pyproject.toml, a uv.lock and a script, which add_pip takes in place of a requirements file.
bool is_python_project(const std::string& file);
void add_pip(const build_context& context, layered_image& to, const words& arguments);
/// Adds the layers of a step's result, and keeps them in the cache.
void add_layers(layered_image& to, const layered_image& added);

class builder {
public:
    /// Throws image_error, `stopped`, or std::system_error for a local file.
    static layered_image build(const build_context& context, const image& description);
};

}  // namespace covey::detail::images
