#include <peerd/remote/workspace.hpp>

#include <peerd/remote/image.hpp>
#include <peerd/remote/libraries.hpp>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <stdexcept>
#include <system_error>

#include <elf.h>
#include <fcntl.h>
#include <sys/sendfile.h>
#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

descriptor copy_blob_range(const std::string& blob, std::uint64_t offset, std::uint64_t bytes, const fs::path& to, bool is_executable) {
    const descriptor source(open(blob.c_str(), O_RDONLY | O_CLOEXEC));
    descriptor target(open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, is_executable ? 0700 : 0600));
    if (!source || !target) throw std::system_error(errno, std::generic_category(), "cannot create " + to.string());
    for (auto at = static_cast<off_t>(offset); bytes != 0;) {
        const ssize_t n = sendfile(target.get(), source.get(), &at, std::min<std::uint64_t>(bytes, 1u << 30));
        if (n < 0) throw std::system_error(errno, std::generic_category(), "cannot write " + to.string());
        if (n == 0) throw std::runtime_error("invalid bundle: a file is longer than its blob");
        bytes -= static_cast<std::uint64_t>(n);
    }
    return target;
}

/// DT_RPATH outranks LD_LIBRARY_PATH, so the host's files would replace the shipped ones. A copy gets DT_RUNPATH, which ranks below.
void place_binary(const std::string& blob, const fs::path& to) {
    const std::uint64_t tag = read_elf(blob).absolute_rpath_tag;
    if (tag == 0 && link(blob.c_str(), to.c_str()) == 0) return;
    const descriptor copy = copy_blob_range(blob, 0, fs::file_size(blob), to, true);
    const Elf64_Sxword run_path = DT_RUNPATH;
    if (tag != 0 && pwrite(copy.get(), &run_path, sizeof run_path, static_cast<off_t>(tag)) < 0)
        throw std::system_error(errno, std::generic_category(), "cannot write " + to.string());
}

/// Returns the value that these changes give a variable. `prefix`: "NAME=".
std::string value_after(const std::vector<std::string>& changes, std::string_view prefix, std::string value = "") {
    for (const std::string& each : changes) {
        if (each.starts_with(prefix)) value = each.substr(prefix.size());
    }
    return value;
}

/// Returns ":" and the library path that these changes lead to, or an empty string.
std::string further_library_path(const std::vector<std::string>& changes, const char* inherited) {
    const std::string path = value_after(changes, "LD_LIBRARY_PATH=", inherited != nullptr ? inherited : "");
    return path.empty() ? path : ":" + path;
}

/// Mounts in an image the host's folders that the daemon names in variables.
void bind_daemon_folders(std::vector<std::string>& argv, const std::vector<std::string>& environment) {
    const std::string root = unpacked_image::mount_point;
    const std::string storage = value_after(environment, "COVEY_JOB_STORAGE=");
    if (storage.starts_with('/') && !storage.starts_with("/dev/null/")) {
        std::error_code reported_by_bubblewrap;
        fs::create_directories(storage, reported_by_bubblewrap);
        argv.insert(argv.end(), {"--bind", storage, root + "/storage", "--setenv", "COVEY_JOB_STORAGE", root + "/storage"});
    }
    if (const std::string apps = value_after(environment, "COVEY_APPS_FILE="); apps.ends_with(app_addresses_file)) {
        const fs::path inside = root + app_addresses_file;
        argv.insert(argv.end(),
                    {"--ro-bind-try", fs::path(apps).parent_path(), inside.parent_path(), "--setenv", "COVEY_APPS_FILE", inside});
    }
}

}  // namespace

workspace::workspace(program_store& store, const std::string& hash) : m_file(require_blob(store, hash)) {
    const std::optional<bundle_manifest> manifest = read_manifest(m_file);
    if (!manifest) return;
    if (store.directory().find_first_of(":;$") != std::string::npos)
        throw std::runtime_error("the loader cannot use a program cache with ':', ';' or '$' in its path; change peerd up --programs");
    m_folder.emplace(store.workspaces());
    fill(store, *manifest);
    if (!manifest->layers.empty()) m_image = std::make_unique<unpacked_image>(store, manifest->layers);
    if (m_image) m_wrapper = m_image->command(m_folder->path(), m_mounts);
    m_is_bundle = true;
    m_image_environment = manifest->environment;
}

workspace::~workspace() = default;

/// Creates only directories and regular files, so no path can lead through a link.
void workspace::fill(program_store& store, const bundle_manifest& manifest) {
    const fs::path root = m_folder->path();
    for (const char* const each : {"bin", "lib", "work"}) fs::create_directory(root / each);
    m_file = "/bin/" + manifest.name;
    place_binary(require_blob(store, manifest.program), root / "bin" / manifest.name);
    std::map<std::string, fs::path> placed;  // all names of a library must lead to one file, or it is loaded twice
    for (const bundle_manifest::library& each : manifest.libraries) {
        if (each.is_fallback && manifest.layers.empty() && host_has_library(each.name)) continue;
        const auto [first, is_new] = placed.emplace(each.blob, root / "lib" / each.name);
        if (is_new) {
            place_binary(require_blob(store, each.blob), first->second);
        } else {
            fs::create_symlink(first->second.filename(), root / "lib" / each.name);
        }
    }
    std::map<std::string, std::string> blobs;
    for (const bundle_manifest::file& each : manifest.files) {
        const fs::path path = root / "work" / each.path;
        fs::create_directories(each.blob.empty() ? path : path.parent_path());
        if (each.blob.empty()) continue;
        std::string& blob = blobs[each.blob];
        if (blob.empty()) blob = require_blob(store, each.blob);
        copy_blob_range(blob, each.offset, each.bytes, path, each.is_executable);
    }
    m_has_files = !manifest.files.empty();
}

std::string workspace::add_folder(program_store& store, const std::string& path) {
    if (!m_folder) m_folder.emplace(store.workspaces());
    const bool is_absolute = path.starts_with('/');
    std::string folder = m_folder->path() + (is_absolute ? "/mounts/" + std::to_string(m_mounts.size()) : "/work/" + path);
    if (fs::exists(folder) && !(fs::is_directory(folder) && fs::is_empty(folder)))
        throw std::runtime_error("cannot put a volume at " + path + ": --files or --working-dir has files there; choose another path");
    fs::create_directories(folder);
    if (is_absolute) {
        m_mounts[path] = folder;
        m_wrapper = m_image ? m_image->command(m_folder->path(), m_mounts) : host_command(m_mounts);
    } else {
        m_has_files = true;
    }
    return folder;
}

void workspace::apply_on_host(program& what) const {
    what.file = m_is_bundle ? m_folder->path() + m_file : m_file;
    if (m_has_files) what.directory = m_folder->path() + "/work";
    if (m_is_bundle) {
        const std::string further = further_library_path(what.environment, std::getenv("LD_LIBRARY_PATH"));
        what.environment.push_back("LD_LIBRARY_PATH=" + m_folder->path() + "/lib" + further);
    }
    if (m_wrapper.empty()) return;
    what.argv[0] = std::exchange(what.file, {});
    what.argv.insert(what.argv.begin(), m_wrapper.begin(), m_wrapper.end());
}

void workspace::apply(program& what) const {
    if (!m_image) return apply_on_host(what);
    const std::string root = unpacked_image::mount_point;
    // The image's variables are for the program, not for bubblewrap. The job's own take precedence.
    std::vector<std::string> argv = m_wrapper;
    for (const std::string& each : m_image_environment) {
        const std::size_t end = each.find('=');
        const auto sets_it = [&](const std::string& change) { return change.starts_with(each.substr(0, end + 1)); };
        if (std::none_of(what.environment.begin(), what.environment.end(), sets_it))
            argv.insert(argv.end(), {"--setenv", each.substr(0, end), each.substr(end + 1)});
    }
    bind_daemon_folders(argv, what.environment);
    std::string further = further_library_path(what.environment, nullptr);
    if (further.empty()) further = further_library_path(m_image_environment, nullptr);
    argv.insert(argv.end(), {"--setenv", "LD_LIBRARY_PATH", root + "/lib" + further, "--chdir", root + "/work", "--", root + m_file});
    argv.insert(argv.end(), what.argv.begin() + 1, what.argv.end());
    what.argv = std::move(argv);
    what.file.clear();
}

}  // namespace peerd
