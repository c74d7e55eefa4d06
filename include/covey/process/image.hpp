// Images as code: a value that describes a root file system, and the function that builds it.
#pragma once

#include <covey/core/error.hpp>
#include <covey/task/stop.hpp>

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

namespace covey {

namespace detail::images {

enum class step_kind : std::uint8_t { apt, pip, conda, file, command, variable, directory };

struct step {
    step_kind kind = step_kind::command;
    std::vector<std::string> words;
    friend bool operator==(const step&, const step&) = default;
};

class builder;

}  // namespace detail::images

/// An image could not be described, pulled, built or unpacked. The message of a failed build ends with its log.
class image_error : public basic_error<> {
public:
    using basic_error::basic_error;
};

/// Describes a root file system: a base, and steps that change it in the order of the calls. It is serializable, so any peer can build
/// it. Each step is cached, so put what changes most often last. Each method returns a changed copy, and throws image_error for an
/// argument that cannot be meant.
///
/// Without a base, only `pip`, `conda` and `variable` are allowed, and they add to the host's own system.
class image {
public:
    /// Describes no image.
    image() = default;

    /// Starts from a registry reference such as "python:3.12-slim", or from "scratch", which is empty. It also takes a path, which is
    /// read on the host that builds the image: a Containerfile or its folder, an archive of `docker save`, an OCI image layout, or a
    /// root file system as a folder or a tar archive.
    static image from(const std::string& reference);

    /// Installs Debian packages with the image's apt-get. Needs buildah.
    [[nodiscard]] image apt(std::vector<std::string> packages) const;
    /// Installs Python packages for the image's Python. The words are arguments of `pip install`.
    [[nodiscard]] image pip(std::vector<std::string> packages) const;
    /// Creates a conda environment and puts it first in PATH. The words are arguments of `micromamba create`. Needs micromamba.
    [[nodiscard]] image conda(std::vector<std::string> packages) const;
    /// Adds a file with these contents at an absolute path.
    [[nodiscard]] image file(const std::string& path, std::string contents, bool is_executable = false) const;
    /// Adds a copy of a local file or folder at an absolute path. It reads them now, so the value carries them. Blocks.
    [[nodiscard]] image copy(const std::string& source, const std::string& path) const;
    /// Runs a command with the image's /bin/sh, as root and with the host's network, and keeps what it changes. Needs buildah.
    [[nodiscard]] image run(std::string command) const;
    /// Sets an environment variable for later steps and for programs. In the value, `$NAME` with the same name is its value so far.
    [[nodiscard]] image variable(const std::string& name, const std::string& value) const;
    /// Sets the absolute path at which later steps and programs start, and creates it.
    [[nodiscard]] image working_directory(const std::string& path) const;

    /// Returns true if it describes no image.
    bool empty() const noexcept { return m_base.empty() && m_steps.empty(); }
    /// Returns the reference given to `from`, with a path made absolute; or an empty string.
    const std::string& base() const noexcept { return m_base; }

    /// Compares the descriptions.
    friend bool operator==(const image&, const image&) = default;

    /// Writes or reads the description.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_base, m_steps);
    }

private:
    friend class detail::images::builder;
    image with(detail::images::step_kind kind, std::vector<std::string> words) const;

    std::string m_base;
    std::vector<detail::images::step> m_steps;
};

namespace detail::images {
template <class Archive>
void serialize(Archive& archive, step& value) {
    archive(value.kind, value.words);
}
}  // namespace detail::images

/// How prepare_image works.
struct prepare_options {
    std::string cache_directory{};                              ///< empty: covey/images in $XDG_CACHE_HOME or ~/.cache
    int progress_fd = -1;                                       ///< receives the output of each step that runs; 2 is stderr
    bool checks_registry = false;                               ///< ask what a tag names now, even if this host has pulled it
    bool rebuilds = false;                                      ///< repeat the cached steps, to get newer packages
    std::chrono::milliseconds timeout = std::chrono::hours(2);  ///< for the whole call
    stop_token stop{};                                          ///< ends the build, which then throws `stopped`
    std::uint64_t max_unused_bytes = std::uint64_t{10} << 30;   ///< of layers that nobody holds, and as much of such root file systems
};

/// An image that is ready on this host.
struct prepared_image {
    /// The folder that holds an image's conda and pip packages.
    static constexpr const char* packages_path = "/covey-env";

    /// The unpacked root file system, which others share: mount it read-only. It has the mount points /dev, /proc, /sys, /tmp,
    /// /covey, /etc/hosts and /etc/resolv.conf.
    std::string root;
    std::vector<std::string> environment;  ///< "NAME=value"; PATH is always among them
    std::string working_directory;         ///< "/" unless the image names one
    std::string digest;                    ///< "sha256:" and 64 hex digits, of the layers and settings
    std::shared_ptr<const void> hold;      ///< `root` is not evicted while a copy of this lives
    /// False for an image without a base. Then only `root + packages_path` counts: mount it at `packages_path`, beside the host's
    /// own system folders.
    bool has_base = true;
};

/// Builds the image on this host, or finds it in the cache. Concurrent calls, also of other processes, build it once. Blocks, so call
/// it through `covey::blocking`. Throws image_error, also for an empty image. Thread-safe.
prepared_image prepare_image(const image& description, const prepare_options& options = {});

/// A file of the host's GPU driver, which must match the kernel and so cannot come from an image.
struct gpu_driver_file {
    std::string source;  ///< its path on the host
    std::string name;    ///< "lib/NAME" or "bin/NAME"
};
/// Returns the libraries and programs of NVIDIA's driver, or nothing if this host has none. To use them in an image, mount each below
/// one folder, and add its `lib` to LD_LIBRARY_PATH and its `bin` to PATH. Blocks.
std::vector<gpu_driver_file> gpu_driver_files();

}  // namespace covey
