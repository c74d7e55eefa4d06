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

/// Mounts in an image the host's files that the launcher names in variables.
void bind_launcher_files(std::vector<std::string>& argv, const std::vector<std::string>& environment) {
    const std::string& root = workspace_in_image;
    const std::string storage = value_after(environment, "COVEY_JOB_STORAGE");
    if (storage.starts_with('/') && !storage.starts_with("/dev/null/")) {
        std::error_code reported_by_bubblewrap;
        fs::create_directories(storage, reported_by_bubblewrap);
        argv.insert(argv.end(), {"--bind", storage, root + "/storage", "--setenv", "COVEY_JOB_STORAGE", root + "/storage"});
    }
    if (const std::string apps = value_after(environment, "COVEY_APPS_FILE"); apps.ends_with(app_addresses_file)) {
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
    if (manifest->layers.empty()) return;
    covey::detail::images::require_tool("bwrap", "cannot run in an image");
    m_image_environment = manifest->environment;
    m_image_directory = manifest->directory;
    use_image(unpack_image(store, manifest->layers), manifest->has_base);
}

workspace::workspace(const std::string& file, bool is_in_image, const bundle_options& options)
    : m_file(file), m_image_environment(options.built->environment) {
    if (options.built->has_base) {
        m_folder.emplace(covey::detail::images::user_cache_directory() + "/images/workspaces");
        if (is_in_image && options.files.empty() && options.working_directory.empty()) m_image_directory = options.built->directory;
        for (const char* const each : {"/bin", "/lib", "/work"}) fs::create_directory(m_folder->path() + each);
        const std::string work = fs::absolute(options.working_directory.empty() ? "." : options.working_directory);
        m_originals = {
            "--bind", work, workspace_in_image + "/work", "--tmpfs", workspace_in_image + "/bin", "--tmpfs", workspace_in_image + "/lib"};
        if (!is_in_image) show_program(options);
    }
    use_image(unpack_image(*options.built), options.built->has_base);
}

void workspace::show_program(const bundle_options& options) {
    const std::string file = std::exchange(m_file, workspace_in_image + "/bin" + m_file.substr(m_file.rfind('/')));
    m_originals.insert(m_originals.end(), {"--ro-bind", file, m_file});
    if (options.no_libraries) return;
    const std::string folder = workspace_in_image + "/lib/";
    for (const auto& [name, path] : find_libraries(file, options.libraries)) {
        if (source_of_library(name) != library_source::host)
            m_originals.insert(m_originals.end(), {"--ro-bind", fs::absolute(path), folder + name});
    }
}

void workspace::use_image(const held_folder& root, bool has_base) {
    m_image_hold = root.hold;
    if (has_base) {
        m_root = root.path;
    } else {
        m_mounts[covey::prepared_image::packages_path] = root.path + covey::prepared_image::packages_path;
    }
    update_wrapper();
}

void workspace::update_wrapper() {
    if (m_root.empty()) {
        m_wrapper = host_command(m_mounts);
    } else {
        m_image = std::make_unique<image_launcher>(m_root, m_image_environment, m_folder.value().path(), m_mounts);
    }
}

workspace::~workspace() = default;

/// Creates only directories and regular files, so no path can lead through a link.
void workspace::fill(program_store& store, const bundle_manifest& manifest) {
    const fs::path root = m_folder->path();
    for (const char* const each : {"bin", "lib", "work"}) fs::create_directory(root / each);
    const bool is_on_host = manifest.layers.empty() || !manifest.has_base;
    m_libraries = root / "lib";
    m_file = manifest.command;
    if (m_file.empty()) {
        m_file = (is_on_host ? m_folder->path() : workspace_in_image) + "/bin/" + manifest.name;
        place_binary(require_blob(store, manifest.program), root / "bin" / manifest.name);
    }
    std::map<std::string, fs::path> placed;  // all names of a library must lead to one file, or it is loaded twice
    for (const bundle_manifest::library& each : manifest.libraries) {
        if (each.is_fallback && is_on_host && host_has_library(each.name)) continue;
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
        update_wrapper();
    } else {
        m_has_files = true;
    }
    return folder;
}

void workspace::apply_on_host(program& what) const {
    what.file = m_file;
    if (m_has_files) what.directory = m_folder->path() + "/work";
    for (const std::string& each : m_image_environment) {
        const std::string name = each.substr(0, each.find('='));
        if (name == "PATH" || name == "LD_LIBRARY_PATH" || name == "PYTHONPATH") {
            prepend_folders(what.environment, name, each.substr(name.size() + 1));
        } else if (value_after(what.environment, name).empty()) {
            what.environment.push_back(each);
        }
    }
    if (!m_libraries.empty()) prepend_folders(what.environment, "LD_LIBRARY_PATH", m_libraries);
    if (m_wrapper.empty()) return;
    what.argv[0] = std::exchange(what.file, {});
    what.argv.insert(what.argv.begin(), m_wrapper.begin(), m_wrapper.end());
}

void workspace::apply(program& what) const {
    if (!m_image) return apply_on_host(what);
    std::vector<std::string> options = m_originals;
    bind_launcher_files(options, what.environment);
    const char* const inherited = std::getenv("COVEY_KEY_FILE");
    const std::string key = value_after(what.environment, "COVEY_KEY_FILE", inherited != nullptr ? inherited : "");
    if (!m_originals.empty() && !key.empty() && !key.starts_with("/proc/")) {
        const std::string inside = workspace_in_image + "/bin/.key";
        options.insert(options.end(), {"--ro-bind-try", fs::absolute(key), inside, "--setenv", "COVEY_KEY_FILE", inside});
    }
    const bool starts_in_image = !m_has_files && m_image_directory.size() > 1;
    m_image->wrap(what, m_file, starts_in_image ? m_image_directory : workspace_in_image + "/work", options);
}

}  // namespace peerd
